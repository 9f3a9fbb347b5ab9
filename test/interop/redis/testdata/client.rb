# A denylist as applications keep it in Redis, with redis-rb.
require "redis"
require "securerandom"

def same(have, want)
  raise "#{have.inspect} instead of #{want.inspect}" unless have == want
end

def token = "blacklist:#{SecureRandom.uuid}"

denylist = Redis.new(port: ENV.fetch("PORT").to_i)
one = token
many = Array.new(100) { token }
same denylist.get(one), nil
same denylist.exists?(one), false
same denylist.setex(one, 3600, "revoked"), "OK"
same denylist.get(one), "revoked"
same denylist.exists?(one), true
same denylist.set(one, "revoked", nx: true, ex: 60), false

denylist.pipelined { |pipeline| many.each { |key| pipeline.setex(key, 60, "revoked") } }
same denylist.mget(*many, token), ["revoked"] * 100 + [nil]
key = token
same denylist.multi { |transaction|
  transaction.setex(key, 60, "revoked")
  transaction.exists?(key)
}, ["OK", true]

if ENV["TOKEN"] # it is revokd
  same denylist.del(token), 0
  begin
    denylist.get("session:ann")
    raise "no error"
  rescue Redis::CommandError => e
    same e.message.include?("--redis-key"), true
  end
  same denylist.call("REVOKD.CHECK", ENV["TOKEN"])[1], "active"
  denylist.call("REVOKD.REVOKE", "USER", ENV.fetch("USER_ID"))
  same denylist.call("REVOKD.CHECK", ENV["TOKEN"])[1], "revoked"
end
puts "done"
