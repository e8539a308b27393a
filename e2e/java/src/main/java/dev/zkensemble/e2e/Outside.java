package dev.zkensemble.e2e;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;

/**
 * Writes for twenty minutes, with Curator's defaults. Prints its session and its connection string. Like Flink, it ends at
 * an unhandled error.
 */
public final class Outside {
    private Outside() {}

    public static void main(String[] arguments) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(500))) {
            client.getUnhandledErrorListenable().addListener((message, error) -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            });
            client.start();
            for (int round = 0; round < 2400; round++) {
                client.create().orSetData().forPath("/outside");
                long session = client.getZookeeperClient().getZooKeeper().getSessionId();
                System.out.println("wrote in " + session + " to " + client.getZookeeperClient().getCurrentConnectionString());
                Thread.sleep(500);
            }
        }
    }
}
