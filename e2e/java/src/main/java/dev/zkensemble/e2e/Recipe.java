package dev.zkensemble.e2e;

import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.RetrySleeper;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryUntilElapsed;

/**
 * The common parts of the tests: sessions, a separate path for each test, waiting with a time limit, and error
 * messages.
 */
final class Recipe {
    /** Longer than the restart of a member, so that only sessions end that a test ends. */
    static final int SESSION_TIMEOUT_MS = 20_000;
    private static final int CONNECTION_TIMEOUT_MS = 5_000;
    static final String ROOT = "/recipes";
    /** The time limit of each wait: enough for a restart and an election on a busy machine. */
    static final int PATIENCE_S = 40;

    private final String hosts;
    final String path;
    private final AutoCloseable[] opened = new AutoCloseable[16];
    private int count;
    private final AtomicInteger retries = new AtomicInteger();
    private volatile Throwable unhandled;

    interface Test {
        void run(Recipe recipe) throws Exception;
    }

    Recipe(String hosts, String name) {
        this.hosts = hosts;
        this.path = ROOT + "/" + name;
    }

    /** Creates a session that is closed at the end of the test. */
    CuratorFramework client() {
        return client(CuratorFrameworkFactory.builder());
    }

    CuratorFramework client(CuratorFrameworkFactory.Builder builder) {
        CuratorFramework client = builder.connectString(hosts)
                .sessionTimeoutMs(SESSION_TIMEOUT_MS)
                .connectionTimeoutMs(CONNECTION_TIMEOUT_MS)
                .retryPolicy(new RetryUntilElapsed(PATIENCE_S * 1_000, 100) {
                    @Override
                    public boolean allowRetry(int count, long elapsedMs, RetrySleeper sleeper) {
                        retries.incrementAndGet();
                        return super.allowRetry(count, elapsedMs, sleeper);
                    }
                })
                .build();
        client.getUnhandledErrorListenable().addListener((message, error) -> unhandled = error);
        client.start();
        return closing(client);
    }

    /** Fails if Curator has reported an unhandled error, at which applications such as Flink end their process. */
    void requireNoUnhandledError() {
        if (unhandled != null) {
            throw new AssertionError("Curator has reported an unhandled error: " + unhandled, unhandled);
        }
    }

    /** The number of requests that Curator has sent again in this test. No more replies than this were lost. */
    int retries() {
        return retries.get();
    }

    /**
     * Ensures that a session sees everything that was acknowledged to others. After a write of its own, its reads are
     * up to date.
     */
    static void catchUp(CuratorFramework client) throws Exception {
        client.setData().forPath(ROOT, new byte[0]);
    }

    /** Closes an object at the end of the test. The last one is closed first. */
    <T extends AutoCloseable> T closing(T closeable) {
        opened[count++] = closeable;
        return closeable;
    }

    void close() throws Exception {
        while (count > 0) {
            opened[--count].close();
        }
    }

    /** Waits until the condition is true. It is checked repeatedly, because replies can be lost. */
    static void await(String what, Callable<Boolean> condition) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_S);
        while (!condition.call()) {
            require(System.nanoTime() < end, what + ", within " + PATIENCE_S + " s");
            Thread.sleep(10);
        }
    }

    static void require(boolean condition, String what) {
        if (!condition) {
            throw new AssertionError("it should be so that " + what);
        }
    }

    static void same(Object found, Object wanted) {
        require(wanted.equals(found), "this is " + wanted + " and not " + found);
    }
}
