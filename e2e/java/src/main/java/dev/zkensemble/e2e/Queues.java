package dev.zkensemble.e2e;

import static dev.zkensemble.e2e.Recipe.await;
import static dev.zkensemble.e2e.Recipe.require;
import static dev.zkensemble.e2e.Recipe.same;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.queue.DistributedDelayQueue;
import org.apache.curator.framework.recipes.queue.DistributedPriorityQueue;
import org.apache.curator.framework.recipes.queue.DistributedQueue;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.framework.state.ConnectionState;

/** Tests queues. With a lock path, they never lose an item, but may deliver it twice. */
final class Queues {
    private static final int ITEMS = 10;
    /** Much less than all items, so that lost replies cannot empty the simple queue. */
    private static final int TAKEN = 3;

    static void list(Map<String, Recipe.Test> tests) {
        tests.put("DistributedQueue", Queues::queue);
        tests.put("DistributedPriorityQueue", Queues::priorityQueue);
        tests.put("DistributedDelayQueue", Queues::delayQueue);
        tests.put("SimpleDistributedQueue", Queues::simpleQueue);
    }

    private static void queue(Recipe recipe) throws Exception {
        Consumer consumer = new Consumer();
        for (int at = 0; at < 2; at++) {
            recipe.closing(builder(recipe, consumer).buildQueue()).start();
        }
        DistributedQueue<String> producer = recipe.closing(builder(recipe, null).buildQueue());
        producer.start();
        for (int item = 0; item < ITEMS; item++) {
            producer.put(String.valueOf(item));
        }
        awaitItems(recipe, consumer, ITEMS);
    }

    private static void priorityQueue(Recipe recipe) throws Exception {
        DistributedPriorityQueue<String> producer = recipe.closing(builder(recipe, null).buildPriorityQueue(0));
        producer.start();
        for (int item = ITEMS; item > 0; item--) {
            producer.put(String.valueOf(item), item);
        }
        require(producer.flushPuts(Recipe.PATIENCE_S, TimeUnit.SECONDS), "all are in the queue");
        Consumer consumer = new Consumer();
        recipe.closing(builder(recipe, consumer).buildPriorityQueue(0)).start();
        awaitItems(recipe, consumer, ITEMS);
    }

    private static void delayQueue(Recipe recipe) throws Exception {
        Consumer consumer = new Consumer();
        DistributedDelayQueue<String> queue = recipe.closing(builder(recipe, consumer).buildDelayQueue());
        queue.start();
        long begun = System.currentTimeMillis();
        queue.put("later", begun + 300);
        awaitItems(recipe, consumer, 1);
        require(consumer.items.stream().allMatch("later"::equals), "it arrives unchanged");
        require(System.currentTimeMillis() >= begun + 300, "it arrives no sooner than it should");
    }

    private static void simpleQueue(Recipe recipe) throws Exception {
        CuratorFramework other = recipe.client();
        SimpleDistributedQueue producer = new SimpleDistributedQueue(recipe.client(), recipe.path);
        SimpleDistributedQueue consumer = new SimpleDistributedQueue(other, recipe.path);
        for (int item = 0; item < ITEMS; item++) {
            require(producer.offer(new byte[] {(byte) item}), "it is in the queue");
        }
        Recipe.catchUp(other);
        same((int) consumer.peek()[0], 0);
        int before = 0;
        for (int taken = 0; taken < TAKEN; taken++) {
            byte[] next = consumer.poll(Recipe.PATIENCE_S, TimeUnit.SECONDS);
            require(next != null && next[0] >= before, "the items follow in order");
            // After a lost reply, an offer adds its item twice, and a poll skips the item that it has deleted.
            require(Math.abs(next[0] - taken) <= recipe.retries(), "only a lost reply repeats or skips an item");
            before = next[0];
        }
    }

    /**
     * Waits for this number of different items. If the reply to the creation of a lock is lost, Curator takes its own
     * lock for that of another consumer. Such an item must still be in the queue, locked until the session ends.
     */
    private static void awaitItems(Recipe recipe, Consumer consumer, int count) throws Exception {
        CuratorFramework client = recipe.client();
        await("each item arrives, or stays locked after a lost reply", () -> {
            long missing = count - consumer.items.stream().distinct().count();
            if (missing == 0 || missing > recipe.retries()) {
                return missing == 0;
            }
            List<String> left = client.getChildren().forPath(recipe.path + "/items");
            return left.size() >= missing && client.getChildren().forPath(recipe.path + "/locks").containsAll(left);
        });
    }

    private static QueueBuilder<String> builder(Recipe recipe, Consumer consumer) {
        return QueueBuilder.builder(recipe.client(), consumer, new Text(), recipe.path + "/items")
                .lockPath(recipe.path + "/locks");
    }

    private static final class Consumer implements QueueConsumer<String> {
        private final List<String> items = new CopyOnWriteArrayList<>();

        @Override
        public void consumeMessage(String item) {
            items.add(item);
        }

        @Override
        public void stateChanged(CuratorFramework client, ConnectionState state) {
            // Lost items are delivered again.
        }
    }

    private static final class Text implements QueueSerializer<String> {
        @Override
        public byte[] serialize(String item) {
            return item.getBytes();
        }

        @Override
        public String deserialize(byte[] bytes) {
            return new String(bytes);
        }
    }
}
