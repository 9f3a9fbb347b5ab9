package provider

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/keyformat"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/token"
)

// WebhookPath is where providers send webhooks. All issuers share it: the sender is identified by the secret that
// authenticates the request.
const WebhookPath = "/logout/webhook"

// Limits of webhooks. They bound the work for an unauthenticated request, which is checked against every secret.
const (
	maxWebhookBytes    = 256 << 10 // size of a request body
	maxSecrets         = 32
	minSecretLength    = 24 // characters in a webhook secret
	maxSecretFileBytes = 4096
)

var (
	errWebhookSecret = refusal.Bad("signature", "not_allowed", "",
		"a signature of Standard Webhooks, or Authorization, with the webhook secret of an issuer")
	errWebhookTime = refusal.Bad("webhook-timestamp", "out_of_range", "", "seconds, at most 5 min from now")
	// errSecretUnreadable makes the provider retry, because the unreadable file may hold the secret of this message.
	errSecretUnreadable = fmt.Errorf("a file with a webhook secret cannot be read: %w", token.ErrKeysUnavailable)
)

// readSecret reads a secret from a file. It is called at each use, so a new secret needs no restart.
func readSecret(path string) (string, error) {
	b, err := textfile.ReadSecret(path, maxSecretFileBytes)
	secret := strings.TrimSpace(string(b))
	if err == nil && (secret == "" || strings.ContainsAny(secret, "\r\n")) {
		err = fmt.Errorf("%s: malformed: want one line with the secret", path)
	}
	return secret, err
}

func readWebhookSecret(path string) (string, error) {
	secret, err := readSecret(path)
	if err := keyformat.CheckSecret([]byte(secret)); err != nil {
		return "", fmt.Errorf("%s: malformed: want a secret: %w", path, err)
	}
	if err == nil && len(secret) < minSecretLength {
		err = fmt.Errorf("%s: too short: want at least %d characters, as from openssl rand -hex 32", path,
			minSecretLength)
	}
	return secret, err
}

func (f *Front) readWebhook(_ context.Context, h http.Header, body []byte) (service.ProviderLogout, error) {
	s := signatureOf(h)
	sender, err := s.sender(f.checker.IssuerSettings(), body)
	if err != nil {
		return service.ProviderLogout{}, err
	}

	return f.checker.ReadEvent(sender, func(p *revocation.Policy, now int64) (service.ProviderLogout, error) {
		sent, err := s.sentAt(now)
		if err != nil {
			return service.ProviderLogout{}, err
		}
		return webhookLogout(sender, body, p, sent, now)
	})
}

// signature holds the headers that authenticate a webhook: either signatures of its body, or the secret itself.
type signature struct {
	id, timestamp, signatures string // the headers of Standard Webhooks
	sharedSecret              string // the plain secret from Authorization; only set if signatures is empty
}

// signatureSchemes names the headers that carry a Standard Webhooks signature. Svix uses its own prefix.
var signatureSchemes = []struct{ id, timestamp, list string }{
	{"Webhook-Id", "Webhook-Timestamp", "Webhook-Signature"},
	{"Svix-Id", "Svix-Timestamp", "Svix-Signature"},
}

func signatureOf(h http.Header) signature {
	for _, scheme := range signatureSchemes {
		if list := strings.Join(h.Values(scheme.list), " "); list != "" {
			return signature{id: h.Get(scheme.id), timestamp: h.Get(scheme.timestamp), signatures: list}
		}
	}
	shared, _ := bearer.CutScheme(h.Get("Authorization"))
	return signature{sharedSecret: strings.TrimSpace(shared)}
}

// sender returns the issuer whose secret authenticates the message.
func (s signature) sender(issuers []*token.Issuer, body []byte) (*token.Issuer, error) {
	var unreadable error
	for _, i := range issuers {
		if i.Webhook == nil {
			continue
		}
		for _, path := range i.Webhook.SecretFiles {
			if secret, err := readWebhookSecret(path); err != nil {
				unreadable = errSecretUnreadable
			} else if s.madeWith(secret, body) {
				return i, nil
			}
		}
	}
	return nil, cmp.Or(unreadable, error(errWebhookSecret))
}

// madeWith reports whether the request carries this secret, or a signature of body that was made with it.
func (s signature) madeWith(secret string, body []byte) bool {
	if s.signatures == "" {
		// Compare hashes, so that the time taken does not reveal the secret's length.
		given, want := sha256.Sum256([]byte(s.sharedSecret)), sha256.Sum256([]byte(secret))
		return hmac.Equal(given[:], want[:])
	}

	encoded := strings.TrimPrefix(strings.TrimPrefix(secret, "v1,"), "whsec_") // Supabase prefixes secrets with "v1,"
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if err != nil {
		return false
	}

	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(s.id + "." + s.timestamp + "."))
	mac.Write(body)
	want := []byte("v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	for given := range strings.FieldsSeq(s.signatures) {
		if hmac.Equal([]byte(given), want) {
			return true
		}
	}
	return false
}

// sentAt returns the time of this delivery attempt. It is not the time of the event: senders sign each attempt anew.
func (s signature) sentAt(now int64) (int64, error) {
	if s.signatures == "" {
		return now, nil
	}
	seconds, err := strconv.ParseInt(s.timestamp, 10, 64)
	if limit := int64(maxMessageAge.Seconds()); err != nil || seconds < now/1000-limit || seconds > now/1000+limit {
		return 0, errWebhookTime
	}
	return seconds * 1000, nil
}

// answerNoContent answers with 204, or with the status of the error.
func answerNoContent(w http.ResponseWriter, err error) {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	status, why := statusAndMessage(err)
	writeOAuthError(w, status, why)
}

// Validate checks the settings for webhooks and for Keycloak, and reads their secrets. Only nodes need these files.
func Validate(issuers []*token.Issuer) error {
	var problems []error
	owners := map[string]*token.Issuer{}
	for _, i := range issuers {
		bad := func(field string, err error) {
			if err != nil {
				problems = append(problems, fmt.Errorf("%q: %s: %w", i.Name, field, err))
			}
		}

		if k := i.Keycloak; k != nil && k.SecretFile == "" {
			bad("keycloak.secret_file", errors.New("missing: a file with the secret of the service account"))
		} else if k != nil {
			_, err := readSecret(k.SecretFile)
			bad("keycloak.secret_file", err)
		}

		if i.Webhook == nil {
			continue
		}
		bad("webhook", validateMapping(i.Webhook))
		if len(i.Webhook.SecretFiles) == 0 {
			bad("webhook.secret_file", errors.New("missing: a file with the secret of the webhook"))
		}
		for _, path := range i.Webhook.SecretFiles {
			secret, err := readWebhookSecret(path)
			if other := owners[secret]; err == nil && other != nil && other != i {
				err = fmt.Errorf("conflict: %q has the same secret, so a message would not say whose it is", other.Name)
			}
			bad("webhook.secret_file", err)
			owners[secret] = i
		}
	}

	if len(owners) > maxSecrets {
		problems = append(problems, fmt.Errorf("webhook.secret_file: too many: at most %d in all", maxSecrets))
	}
	return errors.Join(problems...)
}
