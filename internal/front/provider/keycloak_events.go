package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
)

// realmEvent is an admin event or a user event of Keycloak.
type realmEvent struct {
	ID   string
	Time int64 // Unix milliseconds on Keycloak's clock

	// Fields of an admin event.
	OperationType, ResourceType string
	ResourcePath                string // relative to the realm, such as users/ID
	Representation              representation

	// Fields of a user event.
	Type, ClientID, UserID, SessionID, Error string
	Details                                  eventDetails

	// [realm.trackAdminEvent] fills in these fields of an admin event from earlier events.
	// client is the name of the OAuth client that the event is about. If the event renames that client, formerClient is
	// its old name.
	client, formerClient string
	userCreatedAt        int64 // when the user was created, if that was recently

	searchState
	waitingSince  int64 // when it began to wait for a search that has not succeeded yet
	slowSince     int64 // when a search of the event first timed out
	failedAtOnce  bool  // it was applied without a lookup, which failed other than by a timeout
	revokedEarly  int   // how many of its targets were sent for revocation while it waited for a search
	postponements int   // how often the event was postponed with [errTooEarly]
}

type eventDetails struct {
	Reason           string
	TokenID          string `json:"token_id"`
	RefreshTokenID   string `json:"refresh_token_id"`
	RefreshTokenType string `json:"refresh_token_type"`
	RevokedClient    string `json:"revoked_client"`
	ExchangedClients string `json:"token_exchange_revoked_clients"` // separated by commas
	IdentityProvider string `json:"identity_provider"`
	RememberMe       string `json:"remember_me"`
}

// representation is the body of the admin request that caused an event, which Keycloak calls its "representation". Only
// the fields that affect tokens are decoded. A field is absent if the request did not change it.
type representation struct {
	eventSettings
	sessionLimits
	Enabled, ServiceAccountsEnabled, RememberMe *bool
	Active                                      *bool // SCIM's name for Enabled
	NotBefore                                   json.RawMessage
	ClientID, Username, Name                    string
	ProviderType                                string
	Config                                      struct{ Enabled []string }
	RealmRoles                                  []string // the roles, if the resource is a group

	present        bool // the event has a representation
	hasOfflineRole bool // the request names a role that grants offline tokens
}

// UnmarshalJSON decodes a representation, which Keycloak sends as a JSON string that itself contains JSON.
func (r *representation) UnmarshalJSON(b []byte) error {
	var text string
	if err := json.Unmarshal(b, &text); err != nil {
		return err
	}

	// The request is an object for most resources, and a list for role mappings. Try both, and ignore the mismatch.
	type fields representation
	var roles []struct{ Name string }
	_ = json.Unmarshal([]byte(text), (*fields)(r))
	_ = json.Unmarshal([]byte(text), &roles)

	names := append([]string{r.Name}, r.RealmRoles...)
	for _, role := range roles {
		names = append(names, role.Name)
	}
	r.present = text != ""
	r.hasOfflineRole = slices.ContainsFunc(names, func(name string) bool {
		return name == "offline_access" || strings.HasPrefix(name, "default-roles-")
	})
	return nil
}

func isFalse(b *bool) bool { return b != nil && !*b }

// resourcePathPattern extracts the ids from a resource path. A federated user's id and a client's name may contain
// slashes.
var resourcePathPattern = regexp.MustCompile(`^(users|sessions|clients|components|organizations|groups|realms|` +
	`identity-provider/instances|ui-ext/role-mapping-delete/\w+)/(f:.+?|[^/]+)` +
	`(/logout|/reset-password|/role-mappings/realm|` +
	`/(?:consents|members|groups|role-mappings/clients|(?:default|optional)-client-scopes)/(.+))?$`)

// route returns an admin event's operation, resource type and path as one string, with each id replaced by *, as in
// "ACTION USER users/*/consents/*". id and inner are the first and the second of these ids. Keycloak has already
// normalized the path, so only a trailing slash needs to be removed.
func (e *realmEvent) route() (route, id, inner string) {
	path := strings.Replace(strings.TrimSuffix(e.ResourcePath, "/"), "scim/v2/Users/", "users/", 1)
	if m := resourcePathPattern.FindStringSubmatch(path); m != nil {
		path = m[1] + "/*" + m[3]
		id = m[2]
		inner = m[4]
	}
	if inner != "" {
		path = strings.TrimSuffix(path, inner) + "*"
	}
	return e.OperationType + " " + e.ResourceType + " " + path, id, inner
}

// harmlessPath matches the paths of those admin events about a user that are known to invalidate no token.
var harmlessPath = regexp.MustCompile(`^users/.+/((credentials|federated-identity|vc)/.+|` +
	`(execute-actions|reset-password|send-verify)-email/?)$`)

// These errors report an event that may invalidate tokens in Keycloak, but does not say which ones.
var (
	errUnknownClient = refusal.Bad("client", "missing", "",
		"an admin event of Keycloak has changed a client without naming it: "+
			"give the service account the role view-clients")
	errUnknownUsers = refusal.Bad("user", "missing", "",
		"an organization, a user federation or another component was disabled or deleted, and Keycloak does not say "+
			"whose tokens it now rejects: if there are any, set Not before of the realm")
	errUnknownOfflineSessions = refusal.Bad("user", "missing", "",
		"a role, a group or a client scope was taken away, and Keycloak does not say whose offline tokens it now "+
			"rejects: if that has granted offline_access, set Not before of the client or the realm")
	errUnknownEvent = refusal.Bad("resourcePath", "not_allowed", "",
		"an admin event of Keycloak about a user or a session is not understood: look it up in Keycloak, and if it "+
			"should end tokens, log the user out")
	errUnknownBrokeredSessions = refusal.Bad("user", "missing", "",
		"an identity provider was deleted, and only its sessions among the latest saved logins are revoked: "+
			"if it had earlier ones, set Not before of the realm")
)

// targets returns the tokens that an event invalidates. If only some of them are known, it returns those and an error.
// Targets cover only tokens issued up to the event, even if a user or client was disabled. That is enough, because
// Keycloak issues no tokens while it is disabled, and nothing has to be undone when it is enabled again.
func (r *realm) targets(ctx context.Context, e *realmEvent) ([]target, error) {
	if e.Type != "" {
		return r.userTargets(e)
	}

	route, id, inner := e.route()
	sent := &e.Representation
	user := []target{{until: e.Time, user: id}}
	// A federated user's id may end in a slash. A trailing slash may thus belong to the id or not: revoke both ids.
	if strings.HasPrefix(id, "f:") && strings.HasSuffix(e.ResourcePath, id+"/") {
		user = append(user, target{until: e.Time, user: id + "/"})
	}

	switch route {
	case "DELETE USER_SESSION sessions/*":
		return []target{{until: e.Time, session: id}}, nil
	case "DELETE USER users/*", "ACTION USER users/*/logout":
		return user, nil
	case "UPDATE USER users/*":
		if isFalse(sent.Enabled) || isFalse(sent.Active) {
			return user, nil
		}
	case "ACTION USER users/*/reset-password":
		if !r.isSignUpStep(e, id) {
			return user, nil
		}
	case "ACTION USER users/*/consents/*":
		list := []target{{until: e.Time, user: id, client: inner}}
		if strings.HasSuffix(e.ResourcePath, "/") {
			list = append(list, target{until: e.Time, user: id, client: inner + "/"})
		}
		return list, nil
	// If the organization manages the member's account, Keycloak deletes the user together with the membership.
	case "DELETE ORGANIZATION_MEMBERSHIP organizations/*/members/*":
		return []target{{until: e.Time, user: inner}}, nil
	// Keycloak's "partial import" has overwritten the user. The event has only the new user's id, so the old tokens are
	// matched by username.
	case "UPDATE REALM users/*":
		if sent.Username != "" {
			return []target{{until: e.Time, username: strings.ToLower(sent.Username)}}, nil
		}
		return nil, errUnknownUsers
	case "UPDATE CLIENT clients/*", "DELETE CLIENT clients/*":
		return r.clientTargets(ctx, e, id)
	case "UPDATE REALM clients/*": // a partial import has replaced a client, or one of its roles
		if sent.present && sent.ClientID == "" {
			return nil, e.errorIfOfflineSessions()
		}
		return r.clientTargets(ctx, e, id)
	case "ACTION REALM logout-all":
		return []target{{until: e.Time}}, nil
	case "UPDATE REALM ":
		return e.realmTargets()
	case "DELETE IDENTITY_PROVIDER identity-provider/instances/*":
		list, err := e.sessionTargets(func(login *eventDetails) bool { return login.IdentityProvider == id })
		return list, cmp.Or(err, error(errUnknownBrokeredSessions))
	case "DELETE ORGANIZATION organizations/*", "DELETE COMPONENT components/*":
		return nil, errUnknownUsers
	case "UPDATE ORGANIZATION organizations/*", "UPDATE COMPONENT components/*":
		federation := strings.HasSuffix(sent.ProviderType, ".UserStorageProvider")
		if isFalse(sent.Enabled) || federation && slices.Contains(sent.Config.Enabled, "false") {
			return nil, errUnknownUsers
		}
	default:
		aboutUser := e.ResourceType == "USER" || e.ResourceType == "USER_SESSION"
		if aboutUser && e.OperationType != "CREATE" && !harmlessPath.MatchString(e.ResourcePath) {
			return nil, errUnknownEvent
		}
		return r.offlineTargets(ctx, e)
	}
	return nil, nil
}

// offlineAccessResourceTypes are the types of resources through which a user or a client may get offline_access.
var offlineAccessResourceTypes = []string{
	"REALM_ROLE", "REALM_ROLE_MAPPING", "REALM_SCOPE_MAPPING", "CLIENT_ROLE", "CLIENT_ROLE_MAPPING", "CLIENT_SCOPE",
	"CLIENT_SCOPE_MAPPING", "GROUP",
}

// offlineTargets is [realm.targets] for the events that may remove Keycloak's role offline_access from somebody. That
// role permits offline sessions, which outlive a logout; without it, Keycloak rejects their access tokens. The event
// need not name the role, because other roles and groups can include it.
func (r *realm) offlineTargets(ctx context.Context, e *realmEvent) ([]target, error) {
	route, id, _ := e.route()
	// someOf returns the offline sessions that it finds in Keycloak's login events. Older sessions may have no such
	// event any more, so it always returns an error too, to warn the operator.
	someOf := func(query string) ([]target, error) {
		list, err := e.offlineSessions(query)
		return list, cmp.Or(err, error(errUnknownOfflineSessions))
	}

	switch route {
	case "DELETE REALM_ROLE_MAPPING users/*/role-mappings/realm", "DELETE GROUP_MEMBERSHIP users/*/groups/*",
		"DELETE CLIENT_ROLE_MAPPING users/*/role-mappings/clients/*",
		"DELETE REALM_ROLE_MAPPING ui-ext/role-mapping-delete/users/*", // from the admin console; may name no role
		"DELETE CLIENT_ROLE_MAPPING ui-ext/role-mapping-delete/users/*":
		if sent := &e.Representation; sent.present && !sent.hasOfflineRole {
			return e.offlineSessions("user=" + url.QueryEscape(id))
		}
		if r.isSignUpStep(e, id) {
			return nil, nil
		}
		return []target{{until: e.Time, user: id}}, nil
	case "DELETE CLIENT_SCOPE_CLIENT_MAPPING clients/*/optional-client-scopes/*",
		"DELETE CLIENT_SCOPE_CLIENT_MAPPING clients/*/default-client-scopes/*":
		name, err := r.clientName(ctx, e, id, errUnknownOfflineSessions)
		if err != nil {
			return nil, err
		}
		return someOf("client=" + url.QueryEscape(name))
	case "DELETE REALM_ROLE ui-ext/role-mapping-delete/roles/*", // this may take offline_access from the default role
		"DELETE CLIENT_ROLE ui-ext/role-mapping-delete/roles/*":
		return someOf("")
	case "UPDATE REALM groups/*", "UPDATE REALM realms/*": // a partial import has replaced a group or a role
		return nil, e.errorIfOfflineSessions()
	}

	switch {
	case e.OperationType != "DELETE", !slices.Contains(offlineAccessResourceTypes, e.ResourceType),
		strings.HasPrefix(e.ResourcePath, "default-"): // a changed default affects only new users or clients
		return nil, nil
	case e.Representation.hasOfflineRole:
		return someOf("")
	}
	return nil, e.errorIfOfflineSessions()
}

// errorIfOfflineSessions returns errUnknownOfflineSessions if the realm has offline sessions. It is for routine events,
// such as deleting a group, that could invalidate any offline token but hardly ever do. Revoking all offline sessions
// each time would be too disruptive, so the operator is only warned.
func (e *realmEvent) errorIfOfflineSessions() error {
	list, err := e.offlineSessions("")
	if len(list) > 0 {
		return errUnknownOfflineSessions
	}
	return err
}

// realmTargets is [realm.targets] for an update of the realm's settings.
func (e *realmEvent) realmTargets() (list []target, err error) {
	// Switching "Remember me" off ends the sessions that used it. Keycloak reports each of them, but only minutes
	// later.
	if isFalse(e.Representation.RememberMe) {
		list, err = e.sessionTargets(func(login *eventDetails) bool { return login.RememberMe == "true" })
	}
	if until := e.cutoff(); until != 0 {
		list = append(list, target{until: until})
	}
	return list, err
}

// cutoff returns the issue time up to which an update of a realm or a client invalidates its tokens, or 0 for none.
func (e *realmEvent) cutoff() int64 {
	if isFalse(e.Representation.Enabled) {
		return e.Time
	}
	notBefore, _ := parseUnixSeconds(e.Representation.NotBefore)
	return min(notBefore, e.Time)
}

// clientTargets is [realm.targets] for an update or a deletion of the client with this id.
func (r *realm) clientTargets(ctx context.Context, e *realmEvent, id string) (list []target, err error) {
	until := e.cutoff()
	noAccount := isFalse(e.Representation.ServiceAccountsEnabled)
	if e.OperationType == "DELETE" || e.ResourceType == "REALM" {
		until = e.Time
	}
	if e.formerClient != "" {
		list = append(list, target{until: e.Time, client: e.formerClient})
	}
	if until == 0 && !noAccount {
		return list, nil
	}

	name, err := r.clientName(ctx, e, id, errUnknownClient)
	if err != nil {
		return list, err
	}
	if until != 0 {
		list = append(list, target{until: until, client: name})
	}

	if !noAccount {
		return list, nil
	}
	account, err := e.serviceAccountTargets(name)
	return append(list, account...), err
}

// The types of user events that invalidate tokens.
var (
	// requiredEventTypes must be saved by every realm. Otherwise each poll reports an error.
	requiredEventTypes = []string{"LOGOUT", "REVOKE_GRANT", "DELETE_ACCOUNT", "USER_DISABLED_BY_PERMANENT_LOCKOUT"}
	// defaultEventTypes report reused authorization codes and changes through the client registration API. Keycloak
	// saves them by default, but revokd does not require them.
	defaultEventTypes = []string{"CODE_TO_TOKEN_ERROR", "CLIENT_UPDATE", "CLIENT_DELETE"}
	// optionalEventTypes are saved only if an administrator adds them to the realm's event settings.
	optionalEventTypes = []string{"REFRESH_TOKEN_ERROR", sessionDeletedEvent}
	// newerEventTypes do not exist in older Keycloak releases. [realm.probeTypes] tests whether they are supported.
	newerEventTypes = []string{"USER_DISABLED_BY_PERMANENT_LOCKOUT", sessionDeletedEvent}
)

// sessionDeletedEvent is the user event for a removed session. Keycloak has it since version 26.5.
const sessionDeletedEvent = "USER_SESSION_DELETED"

// userTargets is [realm.targets] for a user event.
func (r *realm) userTargets(e *realmEvent) (list []target, err error) {
	add := func(t target) {
		if t != (target{}) { // an empty target would revoke all tokens of the realm
			t.until = e.Time
			list = append(list, t)
		}
	}
	login := target{session: e.SessionID}
	if e.SessionID == "" {
		login = target{user: e.UserID}
	}
	atClient := func(t target, client string) {
		if t != (target{}) && client != "" {
			t.client = client
			add(t)
		}
	}

	switch d := &e.Details; e.Type {
	case "LOGOUT":
		if r.issuer.LogoutUser && e.UserID != "" {
			login = target{user: e.UserID}
		}
		add(login)
	case sessionDeletedEvent:
		add(target{session: e.SessionID})
	case "DELETE_ACCOUNT", "USER_DISABLED_BY_PERMANENT_LOCKOUT":
		add(target{user: e.UserID})
	// These come from the client registration API. An update does not say what changed, so assume that it disabled the
	// client.
	case "CLIENT_UPDATE", "CLIENT_DELETE":
		add(target{client: e.ClientID})
	case "REVOKE_GRANT":
		switch {
		case d.RefreshTokenID != "":
			atClient(login, d.RevokedClient)
		case d.RevokedClient != "": // the user has withdrawn the consent for a client
			atClient(target{user: e.UserID}, d.RevokedClient)
		default:
			add(target{jti: d.TokenID})
		}
		for client := range strings.SplitSeq(d.ExchangedClients, ",") {
			atClient(login, client)
		}
	case "REFRESH_TOKEN_ERROR":
		if strings.Contains(d.Reason, "reuse exceeded") || d.Reason == "Stale token" {
			atClient(login, e.ClientID)
		}
	case "CODE_TO_TOKEN_ERROR":
		if e.Error == "invalid_code" && e.UserID == "" {
			return e.reusedCodeTargets()
		}
	}
	return list, nil
}
