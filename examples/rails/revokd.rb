# frozen_string_literal: true

require 'base64'
require 'json'
require 'net/http'

# Checks and revokes tokens that the application has verified. It is also a revocation strategy for devise-jwt.
# Copy this file to config/initializers/.
module Revokd
  ADDRESS = URI(ENV.fetch('REVOKD_ADDR', 'http://127.0.0.1:7950'))

  # Rails responds with 503, also if a middleware raises this, as that of devise-jwt does in a logout.
  class Unavailable < StandardError; end
  ActionDispatch::ExceptionWrapper.rescue_responses[Unavailable.name] = :service_unavailable

  class << self
    # @param payload [Hash] the claims of a verified token
    # @return [Boolean]
    def jwt_revoked?(payload, _user = nil)
      answer = call('Check', payload: Base64.strict_encode64(JSON.generate(payload)))
      return false if answer['verdict'] == 'VERDICT_ACTIVE'
      return true if answer['verdict'] == 'VERDICT_REVOKED' || answer['unknownCause'] == 'expired'

      raise Unavailable, "revokd cannot tell: #{answer['unknownCause']} #{answer['hint']}"
    end

    # @param payload [Hash] the claims of a verified token, whose jti no other token has
    # @return [void]
    def revoke_jwt(payload, _user = nil)
      expiry = Time.at(payload.fetch('exp')).utc.iso8601
      call('Revoke', match: { claims: { jti: payload.fetch('jti') } }, expiresAt: expiry, reason: 'REASON_LOGOUT')
    end

    # @param subject [String, Integer] the sub of the user's tokens
    # @param wait [Boolean] whether to take up to a second, so that the user's next token is newer than the logout
    # @return [void]
    def logout_everywhere(subject, wait: true)
      call('Logout', who: { user: subject.to_s }, scope: 'LOGOUT_SCOPE_EVERYWHERE', noWait: !wait)
    end

    # Logs users out before and after the block, which commits their passwords without callbacks. It waits only once.
    # @param subjects [Array<String, Integer>]
    # @return [void]
    def reset_passwords(subjects)
      subjects.each { |subject| logout_everywhere(subject, wait: false) }
      begin
        yield
      ensure
        logout_after_save(subjects)
      end
    end

    # @param subjects [Array<String, Integer>] users whose new passwords are committed
    # @return [void]
    def logout_after_save(subjects)
      sleep 1 # a login may still be verifying an old password
      subjects.each.with_index(1) { |subject, n| logout_everywhere(subject, wait: n == subjects.size) }
    end

    private

    def call(method, request)
      response = post("/revokd.v1.RevocationService/#{method}", JSON.generate(request))
      raise "status #{response.code}: #{response.body}" unless response.code == '200'

      answer = JSON.parse(response.body)
      answer['notes']&.each { |note| Rails.logger.warn("revokd: #{note['message']}") }
      answer
    rescue StandardError => e
      raise Unavailable, "revokd: #{e.message}"
    end

    def post(path, body)
      options = { use_ssl: ADDRESS.scheme == 'https', open_timeout: 2, read_timeout: 10 }
      Net::HTTP.start(ADDRESS.hostname, ADDRESS.port, **options) do |http|
        http.post(path, body, 'content-type' => 'application/json')
      end
    end
  end
end
