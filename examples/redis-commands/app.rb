require 'redis'
require 'sinatra'

REVOKD = Redis.new(host: '127.0.0.1', port: ENV.fetch('REVOKD_REDIS_PORT', 7952).to_i, read_timeout: 10)

def token = request.env['HTTP_AUTHORIZATION'] || halt(401)

def revokd(*command)
  REVOKD.call(*command).each_slice(2).to_h
rescue Redis::BaseError => e
  logger.error("revokd: #{e.message}")
  halt 503
end

before { halt 401 unless revokd('REVOKD.CHECK', token)['verdict'] == 'active' }

get('/me') { 'Hello' }
post('/logout') { revokd('REVOKD.REVOKE', 'TOKEN', token, 'LOGOUT', 'SESSION')['outcome'] }
post('/logout-everywhere') { revokd('REVOKD.REVOKE', 'TOKEN', token, 'LOGOUT', 'EVERYWHERE')['outcome'] }
post('/logout-other-devices') { revokd('REVOKD.REVOKE', 'TOKEN', token, 'LOGOUT', 'OTHER-DEVICES')['outcome'] }
