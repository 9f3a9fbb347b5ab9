# frozen_string_literal: true

# Revokes all tokens of a user whose password is changed or reset.
module RevokesTokens
  extend ActiveSupport::Concern

  included do
    before_update -> { Revokd.logout_everywhere(revokd_subject, wait: false) },
                  if: :will_save_change_to_encrypted_password?
    after_update_commit :revoke_tokens, if: :saved_change_to_encrypted_password? # for logins in between
  end

  def revoke_tokens
    Revokd.logout_after_save([revokd_subject])
  end

  private

  def revokd_subject
    try(:jwt_subject) || id
  end
end
