package dev.zkensemble.e2e;

import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.zookeeper.server.quorum.QuorumPeerMain;

/** Apache ZooKeeper in a pod, with the directories and the ids of Bitnami's chart. Each argument is a line of zoo.cfg. */
public final class ChartServer {
    private ChartServer() {}

    public static void main(String[] arguments) throws Exception {
        Path data = Files.createDirectories(Path.of("/bitnami/zookeeper/data"));
        int ordinal = Integer.parseInt(System.getenv("HOSTNAME").replaceAll(".*-", ""));
        // Bitnami's script takes any file for a sign that the id was written before.
        try (var files = Files.list(data)) {
            if (files.findAny().isEmpty()) {
                Files.writeString(data.resolve("myid"), ordinal + 1 + "\n");
            }
        }
        String lines = "dataDir=" + data + "\n" + String.join("\n", arguments);
        if ("yes".equals(System.getenv("ZOO_ENABLE_AUTH"))) {
            useLogin("Server", "user_app=\"secret\"");
            lines += "\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        }
        QuorumPeerMain.main(new String[] {Files.writeString(Path.of("/tmp/zoo.cfg"), lines).toString()});
    }

    static void useLogin(String section, String options) throws Exception {
        String text = section + " { org.apache.zookeeper.server.auth.DigestLoginModule required " + options + "; };";
        System.setProperty("java.security.auth.login.config", Files.writeString(Path.of("/tmp/jaas"), text).toString());
        System.setProperty("zookeeper.fips-mode", "false");
    }
}
