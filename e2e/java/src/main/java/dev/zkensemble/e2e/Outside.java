package dev.zkensemble.e2e;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;

/** Writes for twenty minutes, with the setting of docs/tasks/outside.md. Prints its session and its connection string. */
public final class Outside {
    private Outside() {}

    public static void main(String[] arguments) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(arguments[0])
                .ensembleTracker(false)
                .retryPolicy(new RetryForever(500))
                .build()) {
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
