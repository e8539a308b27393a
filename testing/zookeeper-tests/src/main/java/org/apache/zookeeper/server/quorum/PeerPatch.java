package org.apache.zookeeper.server.quorum;

import java.lang.invoke.MethodHandles;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.description.type.TypeDescription;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.implementation.MethodCall;
import net.bytebuddy.implementation.SuperMethodCall;
import net.bytebuddy.matcher.ElementMatchers;
import net.bytebuddy.pool.TypePool;
import org.apache.zookeeper.test.JMXEnv;

/**
 * Changes ZooKeeper's {@code QuorumPeer} when it is loaded: its thread runs a server process instead of a server. This
 * class does not mention the type, which would load it too early.
 */
public final class PeerPatch {
    private PeerPatch() {
    }

    public static void install() throws ReflectiveOperationException {
        ClassFileLocator files = ClassFileLocator.ForClassLoader.ofSystemLoader();
        String name = "org.apache.zookeeper.server.quorum.QuorumPeer";
        TypeDescription peer = TypePool.Default.of(files).describe(name).resolve();
        byte[] changed = new ByteBuddy()
            .redefine(peer, files)
            .method(ElementMatchers.named("start").and(ElementMatchers.takesArguments(0)))
            .intercept(SuperMethodCall.INSTANCE)
            .method(ElementMatchers.named("run").and(ElementMatchers.takesArguments(0)))
            .intercept(MethodCall.invoke(PeerPatch.class.getMethod("run", Thread.class)).withThis())
            .method(ElementMatchers.named("shutdown").and(ElementMatchers.takesArguments(0)))
            .intercept(MethodCall.invoke(PeerPatch.class.getMethod("shutdown", Thread.class)).withThis())
            .visit(Advice.to(CurrentLine.class).on(ElementMatchers.named("getQuorumAddress")))
            .make()
            .getBytes();
        MethodHandles.lookup().defineClass(changed);

        TypeDescription peers = TypePool.Default.of(files).describe("org.apache.zookeeper.test.QuorumUtil").resolve();
        byte[] current = new ByteBuddy()
            .redefine(peers, files)
            .visit(Advice.to(CurrentRole.class).on(ElementMatchers.named("getPeer")))
            .make()
            .getBytes();
        MethodHandles.privateLookupIn(JMXEnv.class, MethodHandles.lookup()).defineClass(current);
    }

    public static void updateRole(int id) {
        PeerProcess.updateRole(id);
    }

    public static void run(Thread peer) {
        PeerProcess.run(peer);
    }

    public static void shutdown(Thread peer) {
        PeerProcess.shutdown(peer);
    }

    /** Runs before a test reads the role of a peer, which it may do right after a start or a reconfig. */
    static final class CurrentRole {
        @Advice.OnMethodEnter
        static void enter(@Advice.Argument(0) int id) {
            updateRole(id);
        }
    }

    /** Runs before a test reads the address of a peer, which it may do right after a reconfig. */
    static final class CurrentLine {
        @Advice.OnMethodEnter
        static void enter(@Advice.This Thread peer) {
            PeerProcess.followReconfig(peer);
        }
    }
}
