package dev.zkensemble.e2e;

import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.zookeeper.server.quorum.QuorumPeerMain;

/** Apache ZooKeeper in a pod, with its files where pravega's image has them. The argument is the connection string. */
public final class OldServer {
    private OldServer() {}

    public static void main(String[] arguments) throws Exception {
        StringBuilder servers = new StringBuilder();
        int id = 0;
        for (String address : arguments[0].split(",")) {
            servers.append("server." + ++id + "=" + address.replace(":", ":2888:3888:participant;") + "\n");
            if (address.startsWith(System.getenv("HOSTNAME") + ".")) {
                Files.writeString(Path.of("/data/myid"), id + "\n");
            }
        }
        Files.writeString(Path.of("/data/zoo.cfg.dynamic"), servers);
        Path file = Files.createDirectories(Path.of("/data/conf")).resolve("zoo.cfg");
        Files.writeString(file, String.join("\n", "dataDir=/data", "dynamicConfigFile=/data/zoo.cfg.dynamic",
                "standaloneEnabled=false", "reconfigEnabled=true", "skipACL=yes", "tickTime=2000", "initLimit=10", "syncLimit=5",
                "quorumListenOnAllIPs=true", "preAllocSize=1024", "admin.enableServer=false"));
        QuorumPeerMain.main(new String[] {file.toString()});
    }
}
