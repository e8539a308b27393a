package dev.zkensemble.suite;

import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.zookeeper.test.TestUtils;

/**
 * A server that runs as a process of its own. The property {@code suite.server} is its command line, with a word on
 * each line. The word {@code {properties}} stands for {@code -DNAME=VALUE} arguments, and the name of the configuration
 * file comes last.
 */
public final class ServerProcess {
    /** A shutdown answers clients and hands over leadership first. */
    private static final long END_SECONDS = 20;
    /** System properties of the test that a server in the same JVM would read. */
    private static final List<String> PREFIXES = List.of("zookeeper.", "znode.", "jute.", "readonlymode.");
    private static final String DATA_DIR = "dataDir=";
    private static final String JAAS_FILE = "java.security.auth.login.config";

    private static final Path FOLDER = Path.of(System.getProperty("suite.folder"));
    private static final AtomicInteger COUNT = new AtomicInteger();
    /**
     * The kernel kills a server when the thread that started it ends. This thread lives as long as the JVM.
     */
    private static final ExecutorService STARTER = Executors.newSingleThreadExecutor(task -> {
        Thread thread = new Thread(task, "starter of servers");
        thread.setDaemon(true);
        return thread;
    });

    /** The directories with the data of servers that the current test has started, and the servers. */
    private static final Map<Path, ServerProcess> STARTED = new ConcurrentHashMap<>();

    private final Process process;

    private ServerProcess(Process process) {
        this.process = process;
    }

    /** Starts a server with these lines as its configuration file. */
    public static ServerProcess start(List<String> settings) throws IOException {
        int number = COUNT.incrementAndGet();
        Path file = Files.write(FOLDER.resolve("server-" + number + ".cfg"), settings);
        List<String> command = new ArrayList<>(List.of("setpriv", "--pdeathsig", "KILL", "--"));
        for (String word : System.getProperty("suite.server").split("\n")) {
            if (word.equals("{properties}")) {
                properties(number).forEach((name, value) -> command.add("-D" + name + "=" + value));
            } else {
                command.add(word);
            }
        }
        command.add(file.toString());
        File log = FOLDER.resolve("server-" + number + ".log").toFile();
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log);
        try {
            ServerProcess server = new ServerProcess(STARTER.submit(builder::start).get());
            settings.stream()
                .filter(line -> line.startsWith(DATA_DIR))
                .forEach(line -> STARTED.put(Path.of(line.substring(DATA_DIR.length())), server));
            return server;
        } catch (ExecutionException | InterruptedException e) {
            throw new IOException("cannot start a server", e);
        }
    }

    /**
     * Ends what a test has left running, and deletes its data: a server reserves 200 MB, and some tests start seven of
     * them and delete nothing.
     */
    static void clean() {
        STARTED.forEach((data, server) -> {
            server.process.destroyForcibly().onExit().join();
            TestUtils.deleteFileRecursively(data.toFile());
        });
        STARTED.clear();
    }

    public boolean isRunning() {
        return process.isAlive();
    }

    /** Sends SIGTERM and waits for the end of the process. */
    public void stop() {
        process.destroy();
        try {
            if (!process.waitFor(END_SECONDS, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
            }
        } catch (InterruptedException e) {
            process.destroyForcibly();
            Thread.currentThread().interrupt();
        }
    }

    /** The reply to a four-letter word. Empty if there is none. */
    public static String ask(InetSocketAddress address, String word) {
        // A server that listens on all addresses is asked on this machine.
        InetAddress host = address.getAddress();
        boolean isAny = host == null || host.isAnyLocalAddress();
        try (Socket socket = new Socket()) {
            InetAddress near = isAny ? InetAddress.getLoopbackAddress() : host;
            socket.connect(new InetSocketAddress(near, address.getPort()), 1000);
            socket.setSoTimeout(2000);
            socket.getOutputStream().write(word.getBytes(StandardCharsets.US_ASCII));
            return new String(socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException e) {
            return "";
        }
    }

    private static synchronized Map<String, String> properties(int number) throws IOException {
        Map<String, String> properties = new TreeMap<>();
        for (String name : System.getProperties().stringPropertyNames()) {
            if (PREFIXES.stream().anyMatch(name::startsWith)) {
                properties.put(name, System.getProperty(name));
            }
        }
        // zkd refuses a class that it cannot load. This one only rejects logins, which zkd does for an unknown scheme too.
        properties.values().remove("org.apache.zookeeper.test.InvalidAuthProvider");
        String section = System.getProperty("zookeeper.sasl.serverconfig", "Server");
        AppConfigurationEntry[] entries = entries(section);
        if (entries != null) {
            Path file = FOLDER.resolve("server-" + number + ".jaas");
            Files.writeString(file, jaas(section, entries));
            properties.put(JAAS_FILE, file.toString());
        }
        return properties;
    }

    private static AppConfigurationEntry[] entries(String section) {
        try {
            return Configuration.getConfiguration().getAppConfigurationEntry(section);
        } catch (SecurityException e) {
            return null; // There is no such configuration.
        }
    }

    /** Some tests have no such file: they give the configuration to their JVM as an object. */
    private static String jaas(String section, AppConfigurationEntry[] entries) {
        StringBuilder text = new StringBuilder(section + " {\n");
        for (AppConfigurationEntry entry : entries) {
            text.append("  ").append(entry.getLoginModuleName()).append(" required");
            entry.getOptions().forEach((name, value) -> text.append("\n    " + name + "=\"" + value + "\""));
            text.append(";\n");
        }
        return text.append("};\n").toString();
    }
}
