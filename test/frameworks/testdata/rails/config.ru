# frozen_string_literal: true

# The rest of a Rails application around the files of examples/rails.
require 'rails'
require 'action_controller/railtie'
require 'active_record/railtie'
require 'devise'
require 'devise/orm/active_record'
require 'jwt'

ENV['DATABASE_URL'] = 'sqlite3:users.db'

# An API whose root is the test's directory.
class Shop < Rails::Application
  config.load_defaults 6.1
  config.root = Dir.pwd
  config.api_only = true
  config.eager_load = false
  config.secret_key_base = SecureRandom.hex
  config.logger = Logger.new($stderr)

  initializer('revokd') { require_relative '../../../../examples/rails/revokd' }
end
Devise.stretches = 4
Shop.initialize!

require_relative '../../../../examples/rails/revokes_tokens'
require_relative '../../../../examples/rails/account_controller'

ActiveRecord::Base.connection.create_table(:users) do |table|
  table.string :email, :encrypted_password
  table.integer :visits
end

# A user of Devise.
class User < ActiveRecord::Base
  devise :database_authenticatable
  include RevokesTokens
end
User.create!([{ email: 'ann', password: 'tulip' }, { email: 'bob', password: 'daisy' }])

def rolled_back(user, **changes)
  User.transaction(requires_new: true) { user.update!(changes) && raise(ActiveRecord::Rollback) }
end

# The ways in which an application goes on with a user whose password it has saved.
SAVES = {
  'save-again' => ->(user) { User.transaction { user.update!(password: 'tulip') && user.update!(visits: 1) } },
  'reload' => ->(user) { User.transaction { user.update!(password: 'tulip') && user.reload } },
  'savepoint' => ->(user) { User.transaction { user.update!(password: 'tulip') && rolled_back(user, visits: 2) } },
  'two-instances' => lambda { |user|
    User.transaction { user.update!(visits: 5) && User.find(1).update!(password: 'tulip') }
  },
  'save-later' => ->(user) { user.update!(password: 'tulip') && user.update!(visits: 3) },
  'rollback' => lambda { |user|
    rolled_back(user, password: 'rose')
    user.reload.update!(visits: 4)
  }
}.freeze

Shop.routes.draw do
  %w[login me logout password].each { |action| post action, to: "account##{action}" }
  SAVES.each do |path, save|
    post path, to: lambda { |_|
      save.call(User.find(1))
      [204, {}, []]
    }
  end
  post 'reset', to: lambda { |_|
    hash = User.new(password: 'tulip').encrypted_password
    Revokd.reset_passwords([3, 1]) { User.where(id: [3, 1]).update_all(encrypted_password: hash) }
    [204, {}, []]
  }
end
run Shop
