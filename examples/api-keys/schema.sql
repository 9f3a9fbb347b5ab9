CREATE TABLE api_keys (
  id        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  hash      bytea NOT NULL UNIQUE, -- SHA-256 of the key
  user_id   text NOT NULL,
  tenant_id text NOT NULL,
  scope     text NOT NULL
);
