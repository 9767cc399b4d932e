// Reads a topic as a member with the default settings, and prints each message as `kcat -J` does. SIGTERM closes it.

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Consume {
    private static volatile boolean isStopped;

    /** The arguments are the port, the user, the password, the topic and the group. */
    public static void main(String[] args) {
        var settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        settings.put("security.protocol", "SASL_PLAINTEXT");
        settings.put("sasl.mechanism", "PLAIN");
        var login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=%s password=%s;";
        settings.put("sasl.jaas.config", login.formatted(quoted(args[1]), quoted(args[2])));
        settings.put("group.id", args[4]);
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            isStopped = true;
            try {
                main.join(30_000);
            } catch (InterruptedException ignored) {
                // The process ends anyway.
            }
        }));
        // The libraries log on stdout.
        var out = System.out;
        System.setOut(System.err);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[3]));
            while (!isStopped) {
                for (var m : consumer.poll(Duration.ofMillis(100))) {
                    var line = "{\"partition\":%d,\"offset\":%d,\"key\":%s,\"payload\":%s,\"ts\":%d}%n";
                    out.printf(line, m.partition(), m.offset(), quoted(m.key()), quoted(m.value()), m.timestamp());
                }
            }
        } catch (RuntimeException error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static String quoted(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }
}
