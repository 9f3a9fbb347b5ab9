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

	// An admin event.
	OperationType, ResourceType string
	ResourcePath                string // relative to the realm, such as users/ID
	Representation              representation

	// A user event.
	Type, ClientID, UserID, SessionID, Error string
	Details                                  eventDetails

	// What earlier events say about an admin event: see [realm.remember].
	client, formerClient string // the client's name, and the one it had before if the event renames it
	created              int64  // when the user was created, if that was recently

	begun bool // see [errBegun]
	waits int  // see [errEarly]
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

// representation has the relevant parts of an administrator's request. Absent fields were not changed.
type representation struct {
	eventSettings
	Enabled, ServiceAccountsEnabled, RememberMe *bool
	Active                                      *bool // SCIM's name for Enabled
	NotBefore                                   json.RawMessage
	ClientID, Username, Name                    string
	ProviderType                                string
	Config                                      struct{ Enabled []string }
	RealmRoles                                  []string // of a group

	saved       bool // the event has a representation
	offlineRole bool // it is, lists or has a role that grants offline tokens
}

// UnmarshalJSON reads the string in which Keycloak embeds the request.
func (r *representation) UnmarshalJSON(b []byte) error {
	var text string
	if err := json.Unmarshal(b, &text); err != nil {
		return err
	}
	// Each resource has a form of its own, so a value of another type is no error.
	type fields representation
	var roles []struct{ Name string }
	_, _ = json.Unmarshal([]byte(text), (*fields)(r)), json.Unmarshal([]byte(text), &roles)
	names := append([]string{r.Name}, r.RealmRoles...)
	for _, role := range roles {
		names = append(names, role.Name)
	}
	r.saved = text != ""
	r.offlineRole = slices.ContainsFunc(names, func(name string) bool {
		return name == "offline_access" || strings.HasPrefix(name, "default-roles-")
	})
	return nil
}

func isFalse(b *bool) bool { return b != nil && !*b }

// resourceID finds the ids in a path. That of a federated user and the name of a client may contain slashes.
var resourceID = regexp.MustCompile(`^(users|sessions|clients|components|organizations|groups|realms|` +
	`identity-provider/instances|ui-ext/role-mapping-delete/\w+)/(f:.+?|[^/]+)` +
	`(/logout|/reset-password|/role-mappings/realm|` +
	`/(?:consents|members|groups|role-mappings/clients|(?:default|optional)-client-scopes)/(.+))?$`)

// route returns what an admin event does, as in "ACTION USER users/*/consents/*", and the two ids that * stands for.
// Keycloak saves the path decoded and normalized, except that it keeps a trailing slash.
func (e *realmEvent) route() (route, id, inner string) {
	path := strings.Replace(strings.TrimSuffix(e.ResourcePath, "/"), "scim/v2/Users/", "users/", 1)
	if m := resourceID.FindStringSubmatch(path); m != nil {
		path, id, inner = m[1]+"/*"+m[3], m[2], m[4]
	}
	if inner != "" {
		path = strings.TrimSuffix(path, inner) + "*"
	}
	return e.OperationType + " " + e.ResourceType + " " + path, id, inner
}

// harmlessPath finds the admin events about a user that are known to end no token.
var harmlessPath = regexp.MustCompile(`^users/.+/((credentials|federated-identity|vc)/.+|` +
	`(execute-actions|reset-password|send-verify)-email/?)$`)

// The errors for events after which Keycloak may reject tokens, and that do not say which.
var (
	errWhichClient = refusal.Bad("client", "missing", "",
		"an admin event of Keycloak has changed a client without naming it: "+
			"give the service account the role view-clients")
	errWhichUsers = refusal.Bad("user", "missing", "",
		"an organization, a user federation or another component was disabled or deleted, and Keycloak does not say "+
			"whose tokens it now rejects: if there are any, set Not before of the realm")
	errWhichOffline = refusal.Bad("user", "missing", "",
		"a role, a group or a client scope was taken away, and Keycloak does not say whose offline tokens it now "+
			"rejects: if that has granted offline_access, set Not before of the client or the realm")
	errUnknownEvent = refusal.Bad("resourcePath", "not_allowed", "",
		"an admin event of Keycloak about a user or a session is not understood: look it up in Keycloak, and if it "+
			"should end tokens, log the user out")
	errWhichBrokered = refusal.Bad("user", "missing", "",
		"an identity provider was deleted, and only its sessions among the latest saved logins are revoked: "+
			"if it had earlier ones, set Not before of the realm")
)

// targets returns the tokens that an event ends. It may return both targets and an error.
//
// All are cutoffs, also for a disabled user or client: Keycloak issues no new tokens meanwhile, and nothing has to be
// undone when it is enabled again.
func (r *realm) targets(ctx context.Context, e *realmEvent) ([]target, error) {
	if e.Type != "" {
		return r.userTargets(ctx, e)
	}
	route, id, inner := e.route()
	sent, user := &e.Representation, []target{{until: e.Time, user: id}}
	// The id of a federated user and the name of a client may end in a slash, so a trailing one has two readings.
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
		if !r.signsUp(ctx, e, id) {
			return user, nil
		}
	case "ACTION USER users/*/consents/*":
		list := []target{{until: e.Time, user: id, client: inner}}
		if strings.HasSuffix(e.ResourcePath, "/") {
			list = append(list, target{until: e.Time, user: id, client: inner + "/"})
		}
		return list, nil
	case "DELETE ORGANIZATION_MEMBERSHIP organizations/*/members/*": // this deletes a managed member
		return []target{{until: e.Time, user: inner}}, nil
	case "UPDATE REALM users/*": // a partial import has replaced the user, and the event has only the new id
		if sent.Username != "" {
			return []target{{until: e.Time, username: strings.ToLower(sent.Username)}}, nil
		}
		return nil, errWhichUsers
	case "UPDATE CLIENT clients/*", "DELETE CLIENT clients/*":
		return r.clientTargets(ctx, e, id)
	case "UPDATE REALM clients/*": // a partial import has replaced a client, or one of its roles
		if sent.saved && sent.ClientID == "" {
			return nil, r.doubtOffline(ctx, e)
		}
		return r.clientTargets(ctx, e, id)
	case "ACTION REALM logout-all":
		return []target{{until: e.Time}}, nil
	case "UPDATE REALM ":
		return r.realmTargets(ctx, e)
	case "DELETE IDENTITY_PROVIDER identity-provider/instances/*":
		list, err := r.sessions(ctx, e, func(login *eventDetails) bool { return login.IdentityProvider == id })
		return list, cmp.Or(err, error(errWhichBrokered))
	case "DELETE ORGANIZATION organizations/*", "DELETE COMPONENT components/*":
		return nil, errWhichUsers
	case "UPDATE ORGANIZATION organizations/*", "UPDATE COMPONENT components/*":
		federation := strings.HasSuffix(sent.ProviderType, ".UserStorageProvider")
		if isFalse(sent.Enabled) || federation && slices.Contains(sent.Config.Enabled, "false") {
			return nil, errWhichUsers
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

// grantTypes are the types of resources through which a user or a client may get offline_access.
var grantTypes = []string{
	"REALM_ROLE", "REALM_ROLE_MAPPING", "REALM_SCOPE_MAPPING", "CLIENT_ROLE", "CLIENT_ROLE_MAPPING", "CLIENT_SCOPE",
	"CLIENT_SCOPE_MAPPING", "GROUP",
}

// offlineTargets is [realm.targets] for the events that may take offline_access away. Keycloak then rejects the access
// tokens of offline sessions. Roles and groups inherit, so an event can show that it does this, but not the opposite.
func (r *realm) offlineTargets(ctx context.Context, e *realmEvent) ([]target, error) {
	route, id, _ := e.route()
	someOf := func(query string) ([]target, error) { // a session may be older than all saved logins
		list, err := r.offlineSessions(ctx, e, query)
		return list, cmp.Or(err, error(errWhichOffline))
	}
	switch route {
	case "DELETE REALM_ROLE_MAPPING users/*/role-mappings/realm", "DELETE GROUP_MEMBERSHIP users/*/groups/*",
		"DELETE CLIENT_ROLE_MAPPING users/*/role-mappings/clients/*",
		"DELETE REALM_ROLE_MAPPING ui-ext/role-mapping-delete/users/*", // the admin console, which may name no role
		"DELETE CLIENT_ROLE_MAPPING ui-ext/role-mapping-delete/users/*":
		if sent := &e.Representation; sent.saved && !sent.offlineRole {
			return r.offlineSessions(ctx, e, "user="+url.QueryEscape(id))
		}
		if r.signsUp(ctx, e, id) {
			return nil, nil
		}
		return []target{{until: e.Time, user: id}}, nil
	case "DELETE CLIENT_SCOPE_CLIENT_MAPPING clients/*/optional-client-scopes/*",
		"DELETE CLIENT_SCOPE_CLIENT_MAPPING clients/*/default-client-scopes/*":
		name, err := r.clientName(ctx, e, id, errWhichOffline)
		if err != nil {
			return nil, err
		}
		return someOf("client=" + url.QueryEscape(name))
	case "DELETE REALM_ROLE ui-ext/role-mapping-delete/roles/*", // perhaps from the default role
		"DELETE CLIENT_ROLE ui-ext/role-mapping-delete/roles/*":
		return someOf("")
	case "UPDATE REALM groups/*", "UPDATE REALM realms/*": // a partial import has replaced a group or a role
		return nil, r.doubtOffline(ctx, e)
	}
	switch {
	case e.OperationType != "DELETE", !slices.Contains(grantTypes, e.ResourceType),
		strings.HasPrefix(e.ResourcePath, "default-"): // a default only for new users or clients
		return nil, nil
	case e.Representation.offlineRole:
		return someOf("")
	}
	return nil, r.doubtOffline(ctx, e)
}

// doubtOffline is for everyday events that hardly ever end a token, and could end any offline one. A revocation would
// interrupt all offline sessions each time, so the operator is told instead, if the realm uses them.
func (r *realm) doubtOffline(ctx context.Context, e *realmEvent) error {
	list, err := r.offlineSessions(ctx, e, "")
	if len(list) > 0 {
		return errWhichOffline
	}
	return err
}

func (r *realm) realmTargets(ctx context.Context, e *realmEvent) (list []target, err error) {
	if isFalse(e.Representation.RememberMe) { // USER_SESSION_DELETED follows for each, but minutes later
		list, err = r.sessions(ctx, e, func(login *eventDetails) bool { return login.RememberMe == "true" })
	}
	if until := e.cutoff(); until != 0 {
		list = append(list, target{until: until})
	}
	return list, err
}

// cutoff returns the time up to which an update of a realm or a client ends its tokens, or 0.
func (e *realmEvent) cutoff() int64 {
	if isFalse(e.Representation.Enabled) {
		return e.Time
	}
	notBefore, _ := instant(e.Representation.NotBefore)
	return min(notBefore, e.Time)
}

func (r *realm) clientTargets(ctx context.Context, e *realmEvent, id string) (list []target, err error) {
	until, noAccount := e.cutoff(), isFalse(e.Representation.ServiceAccountsEnabled)
	if e.OperationType == "DELETE" || e.ResourceType == "REALM" {
		until = e.Time
	}
	if e.formerClient != "" {
		list = append(list, target{until: e.Time, client: e.formerClient})
	}
	if until == 0 && !noAccount {
		return list, nil
	}
	name, err := r.clientName(ctx, e, id, errWhichClient)
	if err != nil {
		return list, err
	}
	if until != 0 {
		list = append(list, target{until: until, client: name})
	}
	if !noAccount {
		return list, nil
	}
	account, err := r.serviceAccount(ctx, e, name)
	return append(list, account...), err
}

// The types of user events that end tokens.
var (
	// Every realm must save these.
	neededTypes = []string{"LOGOUT", "REVOKE_GRANT", "DELETE_ACCOUNT", "USER_DISABLED_BY_PERMANENT_LOCKOUT"}
	// These are for reused authorization codes and for client registration.
	usualTypes = []string{"CODE_TO_TOKEN_ERROR", "CLIENT_UPDATE", "CLIENT_DELETE"}
	// A realm saves these only if they are added to its list.
	optionalTypes = []string{"REFRESH_TOKEN_ERROR", sessionDeleted}
	// Earlier releases of Keycloak lack these: see [realm.probeTypes].
	recentTypes = []string{"USER_DISABLED_BY_PERMANENT_LOCKOUT", sessionDeleted}
)

// sessionDeleted came with Keycloak 26.5.
const sessionDeleted = "USER_SESSION_DELETED"

func (r *realm) userTargets(ctx context.Context, e *realmEvent) (list []target, err error) {
	add := func(t target) {
		if t != (target{}) { // an event that names nobody must not end the whole realm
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
	case sessionDeleted:
		add(target{session: e.SessionID})
	case "DELETE_ACCOUNT", "USER_DISABLED_BY_PERMANENT_LOCKOUT":
		add(target{user: e.UserID})
	case "CLIENT_UPDATE", "CLIENT_DELETE": // by client registration; an update does not say whether it disables
		add(target{client: e.ClientID})
	case "REVOKE_GRANT":
		switch {
		case d.RefreshTokenID != "":
			atClient(login, d.RevokedClient)
		case d.RevokedClient != "": // a consent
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
			return r.reusedCode(ctx, e)
		}
	}
	return list, nil
}
