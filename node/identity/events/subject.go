package events

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var (
	errFormat   = errors.New("the subject is malformed or has an unsupported format")
	errCritical = errors.New("the subject has an unsupported member that the issuer marks as critical")
)

// subject is a subject identifier (RFC 9493), simple or complex.
type subject struct {
	Format string `json:"format"`
	Type   string `json:"subject_type"` // the name of Format in drafts of RFC 9493; its values use "-" instead of "_"

	Issuer      string           `json:"iss"`
	Subject     string           `json:"sub"`
	ID          string           `json:"id"`
	Email       string           `json:"email"`
	URI         string           `json:"uri"`
	Identifiers []jsontext.Value `json:"identifiers"` // for the format "aliases": several identifiers of the same user

	User    jsontext.Value `json:"user"`
	Session jsontext.Value `json:"session"`
}

// match is what an event's subject identifier resolves to: a user, a SCIM account, or both. If nothing matched, only sub is set.
type match struct{ user, scimUser, sub string }

func (p match) known() bool { return p.sub == "" }

// target holds the users and the provider session that an event refers to.
type target struct {
	matches []match
	session string // the session id at the identity provider (the sid claim)
}

// resolveSubject finds the users and the session that a security event is about.
func (s *Server) resolveSubject(p *raftfsm.IdentityProvider, t *issuer.Token, e event) (target, error) {
	raw := t.Claims["sub_id"]
	if raw == nil {
		raw = e.Subject
	}
	view := s.config.Store.Read()
	if raw == nil {
		if matches := findByToken(view, p, t); len(matches) > 0 {
			return target{matches: matches}, nil
		}
		return target{}, errors.New("the token has no subject")
	}
	id, err := parseSubject(raw)
	if err != nil {
		return target{}, err
	}
	if id.User == nil && id.Session == nil {
		matches, err := find(view, p, id)
		return target{matches: matches}, err
	}
	return complexTarget(view, p, raw, id, t.CriticalMembers)
}

// complexTarget finds the user and session in a complex subject, which is an object of several subject identifiers. Members that narrow it
// further, such as device or tenant, are ignored, which revokes more than was requested. If the issuer marks such a member as critical, it
// returns errCritical.
func complexTarget(view raftfsm.View, p *raftfsm.IdentityProvider, raw jsontext.Value, id subject, critical []string) (target, error) {
	var members map[string]jsontext.Value
	if err := jsonv2.Unmarshal(raw, &members); err != nil {
		return target{}, errFormat
	}
	for name := range members {
		if name != "user" && name != "session" && slices.Contains(critical, name) {
			return target{}, errCritical
		}
	}
	var out target
	if id.Session != nil {
		session, err := parseSubject(id.Session)
		if err != nil {
			return target{}, err
		}
		out.session = session.ID
	}
	if id.User == nil {
		return out, nil
	}
	user, err := parseSubject(id.User)
	if err != nil {
		return target{}, err
	}
	out.matches, err = find(view, p, user)
	return out, err
}

func parseSubject(raw jsontext.Value) (id subject, err error) {
	if raw.Kind() != '{' || jsonv2.Unmarshal(raw, &id) != nil {
		return subject{}, errFormat
	}
	id.Format = cmp.Or(id.Format, strings.ReplaceAll(id.Type, "-", "_"))
	return id, nil
}

// find returns the users that one subject identifier (RFC 9493) names. There can be several, because users can share an email address.
func find(view raftfsm.View, p *raftfsm.IdentityProvider, id subject) ([]match, error) {
	switch id.Format {
	case "iss_sub", "id_token_claims":
		if id.Subject == "" || (id.Issuer != p.Issuer && (id.Issuer == "" || id.Issuer != p.EventIssuer)) {
			return nil, errors.New("the subject belongs to another issuer")
		}
		return findBySub(view, p, id.Subject), nil
	case "opaque":
		if id.ID == "" {
			return nil, errFormat
		}
		return findBySub(view, p, id.ID), nil
	case "email":
		return findByName(view, p, id.Email), nil
	case "account":
		return findByName(view, p, strings.TrimPrefix(id.URI, "acct:")), nil
	case "aliases":
		return findAliases(view, p, id.Identifiers)
	default:
		return nil, errFormat
	}
}

// findAliases resolves a subject of the format "aliases", a list of identifiers for one user. It fails if no identifier has a supported
// format.
func findAliases(view raftfsm.View, p *raftfsm.IdentityProvider, identifiers []jsontext.Value) (matches []match, err error) {
	understood := false
	for _, raw := range identifiers {
		id, failed := parseSubject(raw)
		if failed != nil || id.Format == "aliases" { // RFC 9493 section 3.2.8 forbids nesting
			continue
		}
		found, failed := find(view, p, id)
		if failed != nil {
			err = failed
			continue
		}
		understood = true
		for _, who := range found {
			if !slices.Contains(matches, who) {
				matches = append(matches, who)
			}
		}
	}
	if !understood {
		return nil, fmt.Errorf("none of the subject's aliases can be used: %w", errors.Join(err, errFormat))
	}
	if slices.ContainsFunc(matches, match.known) { // the aliases all name one user, so one match is enough
		matches = slices.DeleteFunc(matches, func(who match) bool { return !who.known() })
	}
	return matches, nil
}

// findByToken resolves the user that a provider's token names, and returns nil if it names none.
func findByToken(view raftfsm.View, p *raftfsm.IdentityProvider, t *issuer.Token) []match {
	if name := t.String(p.UserClaim); name != "" {
		return []match{matchOfUser(view, raftfsm.UserID(p.Name, name))}
	}
	if t.Subject == "" {
		return nil
	}
	return findBySub(view, p, t.Subject)
}

// findBySub returns the users with the given sub claim at a provider. One user can have several records if the claim that identifies users
// (spec.claims.user) was changed.
func findBySub(view raftfsm.View, p *raftfsm.IdentityProvider, sub string) (matches []match) {
	if a, ok := view.SCIMUser(sub); ok && a.IdP == p.Name { // Okta may send the SCIM id that this gateway assigned
		return matchesOfSCIMUser(view, a)
	}
	if p.UserClaim == "" { // also matches a user never seen here, whose provider tokens must be refused too
		return []match{matchOfUser(view, raftfsm.UserID(p.Name, sub))}
	}
	users, _ := view.Named(p.Name, sub)
	for _, u := range users {
		if u.Sub == sub || u.Subject == sub {
			matches = append(matches, matchOfUser(view, u.ID))
		}
	}
	switch {
	case len(matches) > 0:
		return matches
	case p.UserClaim == "sub":
		return []match{matchOfUser(view, raftfsm.UserID(p.Name, sub))}
	}
	return []match{{sub: sub}}
}

func matchOfUser(view raftfsm.View, user string) match {
	who := match{user: user}
	if a, ok := view.SCIMUserOf(user); ok {
		who.scimUser = a.ID
	}
	return who
}

// matchesOfSCIMUser returns the users that a SCIM user matches, or only the SCIM user if there are none.
func matchesOfSCIMUser(view raftfsm.View, a *raftfsm.SCIMUser) (matches []match) {
	for _, user := range view.AffectedUsers(a) {
		matches = append(matches, match{user: user, scimUser: a.ID})
	}
	if len(matches) == 0 {
		return []match{{scimUser: a.ID}}
	}
	return matches
}

// findByName returns the users with an email address or login name. It searches only the users of p, because an identity provider has no
// authority over those of another.
func findByName(view raftfsm.View, p *raftfsm.IdentityProvider, address string) (matches []match) {
	users, scimUsers := view.Named(p.Name, address)
	for _, a := range scimUsers {
		matches = append(matches, matchesOfSCIMUser(view, a)...)
	}
	for _, u := range users {
		if !slices.ContainsFunc(matches, func(who match) bool { return who.user == u.ID }) {
			matches = append(matches, matchOfUser(view, u.ID))
		}
	}
	return matches
}
