package org.apache.zookeeper.server.quorum;

import dev.zkensemble.suite.ServerProcess;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.server.ProcessFactory;
import org.apache.zookeeper.server.quorum.QuorumPeer.LearnerType;
import org.apache.zookeeper.server.quorum.QuorumPeer.ServerState;
import org.objenesis.ObjenesisStd;

/**
 * What the thread of a {@code QuorumPeer} does after {@link PeerPatch}: it runs a server process, and shows the tests
 * what that process says about itself.
 */
final class PeerProcess {
    private static final long LOOK_MS = 50;
    /** Configuration files of peers that were started with one, and their addresses for clients. */
    private static final Map<QuorumPeer, Path> FILES = new ConcurrentHashMap<>();
    private static final Map<QuorumPeer, InetSocketAddress> ADDRESSES = new ConcurrentHashMap<>();
    private static final Map<QuorumPeer, ServerProcess> RUNNING = new ConcurrentHashMap<>();
    /** An object for each role, because many tests look for it. It has no constructor's values. */
    private static final Leader LEADER = new ObjenesisStd().newInstance(Leader.class);
    private static final Follower FOLLOWER = new ObjenesisStd().newInstance(Follower.class);
    private static final Observer OBSERVER = new ObjenesisStd().newInstance(Observer.class);

    private PeerProcess() {
    }

    static void configure(QuorumPeer peer, Path file, QuorumPeerConfig config) {
        FILES.put(peer, file);
        boolean isSecure = config.getClientPortAddress() == null;
        ADDRESSES.put(peer, isSecure ? config.getSecureClientPortAddress() : config.getClientPortAddress());
    }

    static void run(Thread thread) {
        QuorumPeer peer = (QuorumPeer) thread;
        try {
            Path file = FILES.get(peer);
            List<String> settings = new ArrayList<>(file == null ? settings(peer) : Files.readAllLines(file));
            boolean isSet = settings.stream().anyMatch(line -> line.startsWith("reconfigEnabled"));
            if (QuorumPeerConfig.isReconfigEnabled() && !isSet) {
                settings.add("reconfigEnabled=true");
            }
            ServerProcess process = ServerProcess.start(settings);
            RUNNING.put(peer, process);
            InetSocketAddress client =
                ADDRESSES.computeIfAbsent(peer, any -> new InetSocketAddress("127.0.0.1", any.getClientPort()));
            ProcessFactory.started(client);
            while (process.isRunning()) {
                if (!readRole(peer, process)) {
                    followReconfig(peer);
                }
                Thread.sleep(LOOK_MS);
            }
        } catch (IOException e) {
            throw new IllegalStateException("cannot run a server", e);
        } catch (InterruptedException e) {
            shutdown(thread);
        } finally {
            show(peer, "");
        }
    }

    static void shutdown(Thread peer) {
        ServerProcess process = RUNNING.remove(peer);
        if (process != null) {
            process.stop();
        }
    }

    /** Gives a peer the addresses that it has in the newest configuration of the running servers. */
    static synchronized void followReconfig(Thread thread) {
        QuorumPeer peer = (QuorumPeer) thread;
        if (!QuorumPeerConfig.isReconfigEnabled() || !RUNNING.containsKey(peer) || FILES.containsKey(peer)) {
            return;
        }
        ADDRESSES.forEach((other, address) -> {
            String reply = RUNNING.containsKey(other) ? ServerProcess.ask(address, "conf") : "";
            int lines = reply.indexOf("\nserver.");
            if (lines < 0 || !reply.contains("\nversion=")) {
                return;
            }
            try {
                // The peer ignores a version that is not newer than its own.
                peer.setQuorumVerifier(peer.configFromString(reply.substring(lines)), false);
            } catch (IOException | QuorumPeerConfig.ConfigException e) {
                throw new IllegalStateException("cannot read the configuration of a server", e);
            }
        });
        QuorumPeer.QuorumServer own = peer.getView().get(peer.getMyId());
        if (own != null && own.clientAddr != null) {
            peer.cnxnFactory.reconfigure(own.clientAddr);
            ADDRESSES.put(peer, own.clientAddr);
        }
    }

    static void updateRole(int id) {
        RUNNING.forEach((thread, process) -> {
            QuorumPeer peer = (QuorumPeer) thread;
            if (peer.getMyId() == id && ADDRESSES.containsKey(peer)) {
                readRole(peer, process);
            }
        });
    }

    /** Returns whether the server answered. The lock keeps an older answer from replacing a newer one. */
    private static boolean readRole(QuorumPeer peer, ServerProcess process) {
        synchronized (process) {
            String reply = ServerProcess.ask(ADDRESSES.get(peer), "srvr");
            show(peer, reply);
            return !reply.isEmpty();
        }
    }

    private static void show(QuorumPeer peer, String reply) {
        boolean leads = reply.contains("Mode: leader");
        boolean follows = reply.contains("Mode: follower");
        boolean observes = reply.contains("Mode: observer");
        peer.leader = leads ? LEADER : null;
        peer.follower = follows ? FOLLOWER : null;
        peer.observer = observes ? OBSERVER : null;
        peer.setPeerState(
            leads ? ServerState.LEADING
            : follows ? ServerState.FOLLOWING
            : observes ? ServerState.OBSERVING
            : ServerState.LOOKING);
    }

    private static List<String> settings(QuorumPeer peer) throws IOException {
        File data = peer.getTxnFactory().getSnapDir().getParentFile();
        Files.writeString(data.toPath().resolve("myid"), Long.toString(peer.getMyId()));
        List<String> settings = new ArrayList<>(List.of(
            "dataDir=" + data.getAbsolutePath(),
            "tickTime=" + peer.getTickTime(),
            "initLimit=" + peer.getInitLimit(),
            // QuorumUtil.startQuorum begins an ensemble with a majority of its servers.
            "zke.firstStartNeedsAll=false",
            "syncLimit=" + peer.getSyncLimit(),
            "localSessionsEnabled=" + peer.areLocalSessionsEnabled(),
            "localSessionsUpgradingEnabled=" + peer.isLocalSessionsUpgradingEnabled()));
        if (peer.getMinSessionTimeout() > 0) {
            settings.add("minSessionTimeout=" + peer.getMinSessionTimeout());
        }
        if (peer.getMaxSessionTimeout() > 0) {
            settings.add("maxSessionTimeout=" + peer.getMaxSessionTimeout());
        }
        if (peer.getLearnerType() == LearnerType.OBSERVER) {
            settings.add("peerType=observer");
        }
        peer.getView().forEach((number, server) -> settings.add("server." + number + "=" + server));
        if (peer.getView().get(peer.getMyId()).clientAddr == null) {
            settings.add("clientPort=" + peer.getClientPort());
        }
        return settings;
    }
}
