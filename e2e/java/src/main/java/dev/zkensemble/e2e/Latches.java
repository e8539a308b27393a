package dev.zkensemble.e2e;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;

/**
 * Runs one election for each member, and prints each change of leadership, until the program gets SIGTERM. The holder of
 * election N can connect only to member N, and its rival only to the next member. The arguments are the session timeout in
 * milliseconds, and the address of each member.
 */
public final class Latches {
    private static final int RETRY_INTERVAL_MS = 500;
    private static final int POLL_INTERVAL_MS = 20;

    private Latches() {}

    public static void main(String[] arguments) throws Exception {
        int timeoutMs = Integer.parseInt(arguments[0]);
        int members = arguments.length - 1;
        for (int member = 0; member < members; member++) {
            LeaderLatch holder = join("holder", member, arguments[1 + member], timeoutMs);
            holder.await();
            join("rival", member, arguments[1 + (member + 1) % members], timeoutMs);
            while (holder.getParticipants().size() < 2) {
                Thread.sleep(POLL_INTERVAL_MS);
            }
        }
        System.out.println("ready");
        Thread.currentThread().join();
    }

    private static LeaderLatch join(String role, int election, String address, int timeoutMs) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString(address)
                // The tracker would add the addresses of the other members.
                .ensembleTracker(false)
                .sessionTimeoutMs(timeoutMs)
                .retryPolicy(new RetryForever(RETRY_INTERVAL_MS))
                .build();
        client.start();
        Runtime.getRuntime().addShutdownHook(new Thread(client::close));
        client.blockUntilConnected();
        Recipe.same(client.getZookeeperClient().getZooKeeper().getSessionTimeout(), timeoutMs);
        // The checker of the other clients ignores this subtree.
        LeaderLatch latch = new LeaderLatch(client, "/zookeeper/latch-" + election);
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                System.out.println(role + " " + election + " leads");
            }

            @Override
            public void notLeader() {
                System.out.println(role + " " + election + " steps down");
            }
        });
        latch.start();
        return latch;
    }
}
