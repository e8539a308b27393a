package dev.zkensemble.e2e;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.zookeeper.KeeperException;

/**
 * Tests Curator's recipes and framework, one after the other, with the servers in the first argument. After the program
 * has printed {@link #RESTARTS_BEGIN}, the servers may restart, one at a time. If further arguments name
 * recipes, these are left out, and the others are repeated for up to an hour.
 *
 * <p>If the reply to a write is lost, the write may have been executed or not. Curator then tries again, and finds the
 * result of its first attempt: a node that exists, is missing, or has another version. Such an error is correct, so the
 * test starts again on another path. A wrong result of a recipe ends the program, and the last line names the recipe.
 */
public final class Recipes {
    private static final String RESTARTS_BEGIN = "from here on servers may restart";
    /** More attempts than any test needs. */
    private static final int TRIES = 5;
    private static final long REPEAT_MS = 3_600_000;
    /** Leaves time for other applications on the same machine. */
    private static final long PAUSE_MS = 500;

    private static int round;

    public static void main(String[] arguments) throws Exception {
        Map<String, Recipe.Test> tests = new LinkedHashMap<>();
        Locks.list(tests);
        Groups.list(tests);
        Numbers.list(tests);
        Caches.list(tests);
        Queues.list(tests);
        Framework.list(tests);
        run(arguments[0], "the root", recipe -> recipe.client().create().orSetData().forPath(Recipe.ROOT));
        // This recipe mistakes any event of its connection for the expected one, so test it before the servers restart.
        run(arguments[0], "DistributedDoubleBarrier", Groups::doubleBarrier);
        System.out.println(RESTARTS_BEGIN);
        boolean repeats = tests.keySet().removeAll(List.of(arguments));
        long end = System.currentTimeMillis() + REPEAT_MS;
        do {
            for (Map.Entry<String, Recipe.Test> test : tests.entrySet()) {
                run(arguments[0], test.getKey(), test.getValue());
                Thread.sleep(repeats ? PAUSE_MS : 0);
            }
            System.out.println("all recipes work");
            round++;
        } while (repeats && System.currentTimeMillis() < end);
        System.exit(0);
    }

    private static void run(String hosts, String name, Recipe.Test test) {
        long begun = System.nanoTime();
        try {
            runToResult(hosts, name, test);
        } catch (Exception | AssertionError failure) {
            failure.printStackTrace(System.out);
            System.out.println("FAILED " + name + ": " + failure);
            System.exit(1);
        }
        System.out.printf("%5d ms  %s%n", (System.nanoTime() - begun) / 1_000_000, name);
    }

    private static void runToResult(String hosts, String name, Recipe.Test test) throws Exception {
        for (int tried = 1; ; tried++) {
            Recipe recipe = new Recipe(hosts, name + "-" + round + "-" + tried);
            try {
                test.run(recipe);
                recipe.requireNoUnhandledError();
                return;
            } catch (Exception failure) {
                if (tried == TRIES || !(failure instanceof KeeperException || isMissingPath(failure, recipe))) {
                    throw failure;
                }
                System.out.println("          " + name + " begins again: " + failure.getMessage());
            } finally {
                recipe.close();
            }
        }
    }

    /**
     * Recognises a bug of Curator: if two connections are lost while one protected node is created, its nested retry
     * loops, which share their state, return null as the path.
     */
    static boolean isMissingPath(Exception failure, Recipe recipe) {
        boolean isNull = failure instanceof NullPointerException || "Path cannot be null".equals(failure.getMessage());
        return isNull && recipe.retries() >= 2;
    }
}
