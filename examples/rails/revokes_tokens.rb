# frozen_string_literal: true

# Revokes all tokens of a user whose password is changed or reset.
module RevokesTokens
  extend ActiveSupport::Concern

  included do
    before_update :revoke_before_password, if: :will_save_change_to_encrypted_password?
    after_commit :revoke_after_password, if: -> { @revokd_new_password } # for logins in between
    # After the rollback of a savepoint, the outer transaction may still commit the password.
    after_rollback -> { @revokd_new_password = false }, unless: -> { self.class.connection.transaction_open? }
  end

  def revoke_tokens
    Revokd.logout_after_save([revokd_subject])
  end

  private

  def revoke_before_password
    Revokd.logout_everywhere(revokd_subject, wait: false)
    @revokd_new_password = true # Rails forgets the change at the next save or reload
  end

  def revoke_after_password
    @revokd_new_password = false
    revoke_tokens
  end

  def revokd_subject
    try(:jwt_subject) || id
  end
end
