# A Sinatra application with ruby-jwt whose logouts count: it asks revokd.

require 'json'
require 'jwt'
require 'net/http'
require 'securerandom'
require 'sinatra'

SECRET = 'super-secret' # as in the file that revokd reads
USERS = { 1 => { name: 'ann', password: 'tulip' }, 2 => { name: 'bob', password: 'daisy' } } # stands for your table
REFRESH = {} # refresh token => id of its user; another table

set :show_exceptions, false
before { content_type :json }

def input = @input ||= JSON.parse(request.body.read)
def bearer = request.env['HTTP_AUTHORIZATION'].to_s.delete_prefix('Bearer ')
def access(user) = JWT.encode({ user_id: user, exp: Time.now.to_i + 3600 }, SECRET) # so --token-lifetime is 1h

# What revokd adds begins here.

REVOKD = URI(ENV.fetch('REVOKD_ADDR', 'http://127.0.0.1:7950'))

def revokd(method, question)
  # nil: tokens pass no proxy
  answer = Net::HTTP.start(REVOKD.host, REVOKD.port, nil, open_timeout: 5, read_timeout: 5) do |http|
    http.post("/revokd.v1.RevocationService/#{method}", question.to_json, 'Content-Type' => 'application/json')
  end
  return JSON.parse(answer.body) if answer.is_a?(Net::HTTPOK)

  halt 503, answer.body unless answer.code == '400'
  halt method == 'Check' ? 401 : 400, answer.body # a final refusal; for a check, the token is invalid or has expired
rescue SystemCallError, IOError, Timeout::Error
  halt 503, { error: 'revokd does not answer' }.to_json
end

# The user of the request, if its token still counts.
def user
  id = JWT.decode(bearer, SECRET).first['user_id']
  case revokd('Check', token: bearer).values_at('verdict', 'unknownCause')
  in ['VERDICT_ACTIVE', _] then id
  in ['VERDICT_REVOKED', _] | [_, 'expired'] then halt 401, { error: 'logged out' }.to_json
  else halt 503, { error: 'revokd cannot judge the token' }.to_json
  end
end

post '/logout' do # also with an access token that has expired
  REFRESH.delete(input['refresh'])
  revokd('Logout', token: bearer)
  '{}'
end

post '/logout-everywhere' do
  id = user
  REFRESH.delete_if { |_, owner| owner == id }
  revokd('Logout', token: bearer, scope: 'LOGOUT_SCOPE_EVERYWHERE')
  '{}'
end

def end_other_sessions(id, wait:)
  REFRESH.delete_if { |token, owner| owner == id && token != input['refresh'] }
  revokd('Logout', token: bearer, scope: 'LOGOUT_SCOPE_OTHER_DEVICES', noWait: !wait)
end

post '/password' do
  id = user
  halt 400, { error: 'there is no password' }.to_json if input['password'].to_s.empty?
  end_other_sessions(id, wait: false) # first: if this fails, the password has not changed
  USERS[id][:password] = input['password']
  sleep 1 # a login may still be verifying the old password
  end_other_sessions(id, wait: true) # again: for logins with the old password meanwhile
  '{}'
end

delete '/me' do
  id = user
  revokd('Block', who: { user: id })
  REFRESH.delete_if { |_, owner| owner == id }
  USERS.delete(id)
  '{}'
end

# The rest is as it was, but for user in place of JWT.decode, and the login's second read of the password.

post '/login' do
  id, = USERS.find { |_, row| row[:name] == input['name'] }
  stored = USERS.dig(id, :password)
  halt 401, { error: 'wrong name or password' }.to_json unless id && stored == input['password']
  REFRESH[refresh = SecureRandom.hex(32)] = id
  tokens = { access: access(id), refresh: refresh }
  halt 401, { error: 'the password has just changed' }.to_json unless USERS.dig(id, :password) == stored
  tokens.to_json
end

post '/refresh' do
  { access: access(REFRESH[input['refresh']] || halt(401, '{}')) }.to_json
end

get '/me' do
  { user: user }.to_json
end

error(JSON::ParserError) { halt 400, { error: 'no JSON' }.to_json }
error(JWT::DecodeError) { halt 401, { error: 'no valid token' }.to_json }
