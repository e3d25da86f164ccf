import java.nio.file.Files;
import java.nio.file.Path;
import java.util.LinkedList;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** Usage: SIZE LEAK GARBAGE. Holds SIZE MiB, then leaks and discards the given MiB per second. */
public class Service {
    private static final int TENTH_MIB = 104_800;
    private static final List<byte[]> sessions = new LinkedList<>();
    private static volatile byte[] response;

    public static void main(String[] arguments) throws Exception {
        int leak = Integer.parseInt(arguments[1]), garbage = Integer.parseInt(arguments[2]);
        retain(10 * Integer.parseInt(arguments[0]));
        Files.createFile(Path.of(System.getenv("WORKLOAD") + ".ready"));
        Runnable tick = () -> {
            if (Files.notExists(Path.of("started"))) return;
            retain(leak);
            for (int count = garbage; count > 0; count--) response = new byte[TENTH_MIB];
        };
        Executors.newSingleThreadScheduledExecutor().scheduleAtFixedRate(tick, 0, 100, TimeUnit.MILLISECONDS);
    }

    private static void retain(int count) {
        while (count-- > 0) sessions.add(new byte[TENTH_MIB]);
    }
}
