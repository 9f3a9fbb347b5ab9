# A denylist in the cache store of Rails. stores_test.go explains the lines.
require "active_support"
require "active_support/cache"
require "active_support/cache/redis_cache_store"
require "json"

$stdout.sync = true
$stdin.each_line do |line|
  port, list, id, seconds, value = line.split
  cache = ActiveSupport::Cache::RedisCacheStore.new(url: "redis://127.0.0.1:#{port}", namespace: "shop", timeout: 30)
  if value
    cache.write("#{list}:#{id}", JSON.parse(value), expires_in: seconds.to_i)
    puts "done"
  else
    puts cache.read("#{list}:#{id}") || "none"
  end
end
