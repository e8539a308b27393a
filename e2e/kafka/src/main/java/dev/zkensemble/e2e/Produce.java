package dev.zkensemble.e2e;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes one record to each topic, which the broker creates if necessary, and prints its offset: BROKER TOPIC... */
public final class Produce {
    private Produce() {}

    public static void main(String[] arguments) throws Exception {
        StringSerializer text = new StringSerializer();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(Map.of("bootstrap.servers", arguments[0]), text, text)) {
            for (int topic = 1; topic < arguments.length; topic++) {
                System.out.println(producer.send(new ProducerRecord<>(arguments[topic], "value")).get().offset());
            }
        }
    }
}
