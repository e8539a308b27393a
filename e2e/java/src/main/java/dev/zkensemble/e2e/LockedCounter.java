package dev.zkensemble.e2e;

import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.Locker;

/**
 * Three sessions count in one znode under a lock, and print each number, until the program is killed. It fails if two hold
 * the lock, or if a write or a session is lost. The argument is the connection string.
 */
public final class LockedCounter {
    private static final String PATH = "/counter";
    private static final AtomicInteger HOLDERS = new AtomicInteger();
    private static final AtomicInteger COUNT = new AtomicInteger();

    private LockedCounter() {}

    public static void main(String[] arguments) throws Exception {
        Recipe recipe = new Recipe(arguments[0], "lock");
        recipe.client().create().orSetData().forPath(PATH, "0".getBytes());
        for (int session = 0; session < 3; session++) {
            CuratorFramework client = recipe.client();
            new Thread(() -> {
                try {
                    count(client, new InterProcessMutex(client, recipe.path));
                } catch (Exception | AssertionError failure) {
                    failure.printStackTrace(System.out);
                    System.exit(1);
                }
            }).start();
        }
    }

    private static void count(CuratorFramework client, InterProcessMutex lock) throws Exception {
        client.blockUntilConnected();
        long session = client.getZookeeperClient().getZooKeeper().getSessionId();
        while (true) {
            Locker held = new Locker(lock);
            Recipe.same(HOLDERS.incrementAndGet(), 1);
            Recipe.same(new String(client.getData().forPath(PATH)), COUNT.toString());
            client.setData().forPath(PATH, Integer.toString(COUNT.incrementAndGet()).getBytes());
            Recipe.same(client.getZookeeperClient().getZooKeeper().getSessionId(), session);
            System.out.println("counted " + COUNT);
            Thread.sleep(10);
            HOLDERS.decrementAndGet();
            held.close();
        }
    }
}
