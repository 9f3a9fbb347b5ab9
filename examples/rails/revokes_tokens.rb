# frozen_string_literal: true

# Revokes all tokens of a user whose password is changed or reset.
module RevokesTokens
  extend ActiveSupport::Concern

  # Follows the transaction of a new password. after_commit would miss one that the transaction has saved before
  # another save, a reload, or with a second instance.
  class Change
    def initialize(subject)
      @subject = subject
    end

    def trigger_transactional_callbacks?
      true
    end

    def before_committed!; end

    def committed!(**)
      Revokd.logout_after_save([@subject]) # for logins in between
    end

    def rolledback!(**)
      sleep 1 # until the first logout lets a new login pass
    end
  end

  included do
    before_update :revoke_around_password, if: :will_save_change_to_encrypted_password?
  end

  def revoke_tokens
    Revokd.logout_after_save([revokd_subject])
  end

  private

  def revoke_around_password
    Revokd.logout_everywhere(revokd_subject, wait: false)
    self.class.connection.add_transaction_record(Change.new(revokd_subject))
  end

  def revokd_subject
    try(:jwt_subject) || id
  end
end
