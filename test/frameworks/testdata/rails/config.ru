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

ActiveRecord::Base.connection.create_table(:users) { |table| table.string :email, :encrypted_password }

# A user of Devise.
class User < ActiveRecord::Base
  devise :database_authenticatable
  include RevokesTokens
end
User.create!([{ email: 'ann', password: 'tulip' }, { email: 'bob', password: 'daisy' }])

Shop.routes.draw do
  %w[login me logout password].each { |action| post action, to: "account##{action}" }
  post 'reset', to: lambda { |_|
    hash = User.new(password: 'tulip').encrypted_password
    Revokd.reset_passwords([3, 1]) { User.where(id: [3, 1]).update_all(encrypted_password: hash) }
    [204, {}, []]
  }
end
run Shop
