import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.IntFunction;
import org.apache.pulsar.metadata.api.MetadataStore;
import org.apache.pulsar.metadata.api.MetadataStoreConfig;
import org.apache.pulsar.metadata.api.MetadataStoreFactory;

/** Reads many nodes at once through Pulsar's metadata store, and prints the amount that arrives. */
public final class Batches {
    private Batches() {}

    /** The arguments are the servers, and either data or lists. */
    public static void main(String[] arguments) {
        try {
            // The delay puts all reads of a step into one batch, also on a slow machine.
            MetadataStoreConfig config = MetadataStoreConfig.builder().batchingMaxDelayMillis(500).build();
            MetadataStore store = MetadataStoreFactory.create("zk:" + arguments[0], config);
            System.out.println(arguments[1].equals("data") ? readData(store) : readLists(store));
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    /** The reply to this batch has 20 MiB, which is too long for the client and for the server. */
    private static int readData(MetadataStore store) throws Exception {
        all(40, n -> store.put("/topic-" + n, new byte[512 << 10], Optional.empty()));
        return all(40, n -> store.get("/topic-" + n)).stream().mapToInt(found -> found.orElseThrow().getValue().length).sum();
    }

    /** The reply to this batch has 200,000 short names, in less than 2 MiB. */
    private static int readLists(MetadataStore store) throws Exception {
        all(40, n -> store.put("/list-" + n, new byte[0], Optional.of(-1L)));
        all(200_000, n -> store.put("/list-" + n % 40 + "/" + n / 40, new byte[0], Optional.of(-1L)));
        return all(40, n -> store.getChildren("/list-" + n)).stream().mapToInt(List::size).sum();
    }

    private static <T> List<T> all(int count, IntFunction<CompletableFuture<T>> request) throws Exception {
        List<T> results = new ArrayList<>();
        while (results.size() < count) {
            List<CompletableFuture<T>> pending = new ArrayList<>();
            for (int n = results.size(); n < Math.min(count, results.size() + 20_000); n++) {
                pending.add(request.apply(n));
            }
            for (CompletableFuture<T> one : pending) {
                results.add(one.get(120, TimeUnit.SECONDS));
            }
        }
        return results;
    }
}
