package dev.zkensemble.e2e;

import java.util.List;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A job that counts its records. In the TaskManager, it prints the count of each completed and of each restored checkpoint.
 * The program submits it, with the configuration in the folder of its argument.
 */
public final class Count implements MapFunction<Long, Long>, CheckpointedFunction, CheckpointListener {
    private static final long serialVersionUID = 1;

    private transient ListState<Long> state;
    private long count;
    private long stored;

    public static void main(String[] arguments) throws Exception {
        StreamExecutionEnvironment flink = new StreamExecutionEnvironment(GlobalConfiguration.loadConfiguration(arguments[0]));
        flink.enableCheckpointing(1_000).fromSequence(0, Long.MAX_VALUE - 1).map(new Count());
        flink.executeAsync("count");
        System.exit(0);
    }

    @Override
    public Long map(Long number) throws InterruptedException {
        if (number != count) {
            System.out.println("job: WRONG record " + number + " after " + count + " records");
        }
        Thread.sleep(20);
        return ++count;
    }

    @Override
    public void initializeState(FunctionInitializationContext context) throws Exception {
        state = context.getOperatorStateStore().getListState(new ListStateDescriptor<>("count", Long.class));
        for (long restored : state.get()) {
            count = restored;
        }
        System.out.println("job: begins at " + count);
    }

    @Override
    public void snapshotState(FunctionSnapshotContext context) throws Exception {
        stored = count;
        state.update(List.of(count));
    }

    @Override
    public void notifyCheckpointComplete(long checkpoint) {
        System.out.println("job: checkpoint at " + stored);
    }
}
