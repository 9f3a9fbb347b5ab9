# Settings of the node. Every flag of `revokd agent --help` can be a line here, without its dashes;
# files are relative to this one.

# Who verifies your tokens? Choose one line, then: systemctl enable --now revokd
#no-issuer: true                                 # only your application: the node needs no key
#jwt-secret-file: secret.txt                     # your application: its secret or public key, in /etc/revokd/secret.txt
#issuer: https://id.example                      # an identity provider, by its URL
#jwks-url: https://id.example/.well-known/jwks   # a key set, by its URL

# Applications on this machine reach the node at http://127.0.0.1:7950. For those on other machines
# it needs TLS: revokd secret --help
