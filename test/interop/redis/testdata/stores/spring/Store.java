import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import org.springframework.cache.Cache;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;

/** A denylist in Spring's cache, or in a RedisTemplate with its default serializer. stores_test.go explains the lines. */
public class Store {
  public static void main(String[] args) throws Exception {
    var out = System.out;
    System.setOut(System.err); // libraries print notices
    var in = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = in.readLine()) != null; ) {
      String[] words = line.split(" ");
      var factory = new LettuceConnectionFactory("127.0.0.1", Integer.parseInt(words[0]));
      factory.start();
      boolean writes = words.length > 3;
      Duration time = Duration.ofSeconds(writes ? Long.parseLong(words[3]) : 0);
      Object value = !writes ? null : words[4].equals("true") ? (Object) true : (Object) Long.valueOf(words[4]);
      if (args[0].equals("cache")) {
        var settings = RedisCacheConfiguration.defaultCacheConfig().entryTtl(time);
        Cache cache = RedisCacheManager.builder(factory).cacheDefaults(settings).build().getCache(words[1]);
        if (writes) cache.put(words[2], value);
        else value = cache.get(words[2], Object.class);
      } else {
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(factory);
        template.afterPropertiesSet();
        if (writes) template.opsForValue().set(words[1] + ":" + words[2], value, time);
        else value = template.opsForValue().get(words[1] + ":" + words[2]);
      }
      factory.destroy();
      out.println(writes ? "done" : value == null ? "none" : value);
    }
  }
}
