package org.apache.zookeeper.server;

import dev.zkensemble.suite.ServerProcess;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/**
 * Starts a process where a test starts a server in its own JVM. The {@link ZooKeeperServer} of the test only holds
 * settings.
 */
public abstract class ProcessFactory extends ServerCnxnFactory {
    private static final long LISTEN_MS = 30_000;

    private volatile InetSocketAddress address;
    private int maxClientCnxns;
    private ServerProcess process;
    /** For the counters that a test reads. */
    private static volatile InetSocketAddress newest;

    public static InetSocketAddress newest() {
        return newest;
    }

    public static void started(InetSocketAddress address) {
        newest = address;
    }

    @Override
    public void configure(InetSocketAddress address, int maxClientCnxns, int backlog, boolean secure) {
        this.address = address;
        this.maxClientCnxns = maxClientCnxns;
        this.secure = secure;
    }

    @Override
    public void startup(ZooKeeperServer server, boolean startServer) throws IOException, InterruptedException {
        setZooKeeperServer(server);
        File data = server.getTxnLogFactory().getSnapDir().getParentFile();
        List<String> settings = new ArrayList<>(List.of(
            "dataDir=" + data.getAbsolutePath(),
            "tickTime=" + server.getTickTime(),
            "minSessionTimeout=" + server.getMinSessionTimeout(),
            "maxSessionTimeout=" + server.getMaxSessionTimeout(),
            "maxClientCnxns=" + Math.max(maxClientCnxns, 0)));
        if (QuorumPeerConfig.isReconfigEnabled()) {
            settings.add("reconfigEnabled=true");
        }
        String port = secure ? "secureClientPort" : "clientPort";
        settings.add(port + "=" + address.getPort());
        if (!address.getAddress().isAnyLocalAddress()) {
            settings.add(port + "Address=" + address.getAddress().getHostAddress());
        }
        process = ServerProcess.start(settings);
        started(address);
        long end = System.currentTimeMillis() + LISTEN_MS;
        boolean isAsked = !secure;
        while (isAsked && process.isRunning() && System.currentTimeMillis() < end) {
            isAsked = ServerProcess.ask(address, "ruok").isEmpty();
            Thread.sleep(10);
        }
    }

    @Override
    public void shutdown() {
        if (process != null) {
            process.stop();
            process = null;
        }
    }

    @Override
    public void start() {
        // A peer of an ensemble starts its own process.
    }

    @Override
    public void join() {
        // There is no thread.
    }

    @Override
    public int getLocalPort() {
        return address.getPort();
    }

    @Override
    public InetSocketAddress getLocalAddress() {
        return address;
    }

    @Override
    public void reconfigure(InetSocketAddress address) {
        this.address = address;
    }

    @Override
    public int getMaxClientCnxnsPerHost() {
        return maxClientCnxns;
    }

    @Override
    public void setMaxClientCnxnsPerHost(int max) {
        maxClientCnxns = max;
    }

    @Override
    public int getSocketListenBacklog() {
        return -1;
    }

    @Override
    public Iterable<ServerCnxn> getConnections() {
        throw new UnsupportedOperationException("a test looks at the connections of a server");
    }

    @Override
    public void closeAll(ServerCnxn.DisconnectReason reason) {
        throw new UnsupportedOperationException("a test closes the connections of a server");
    }

    @Override
    public void resetAllConnectionStats() {
        throw new UnsupportedOperationException();
    }

    @Override
    public Iterable<Map<String, Object>> getAllConnectionInfo(boolean brief) {
        throw new UnsupportedOperationException();
    }
}
