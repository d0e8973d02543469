package raftfsm

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Team owns resources by their names, and limits what its administrators may put into them. Only the admin API reads it.
//
// The tag "team" on a field of a record says which values a team may give it: see manifest.Fits. A field without the tag is closed.
type Team struct {
	Meta   `cbor:"1,keyasint"`
	Name   string            `cbor:"2,keyasint"`
	Labels map[string]string `cbor:"3,keyasint,omitempty"`
	// Admins are the team's members, as IDP# followed by an entry of the form that type Admins has.
	Admins  []string      `cbor:"4,keyasint,omitempty"`
	Owns    []NamePattern `cbor:"5,keyasint,omitempty"`
	URLs    []string      `cbor:"6,keyasint,omitempty"`
	Issuers []string      `cbor:"7,keyasint,omitempty"`
	Callers []NamePattern `cbor:"8,keyasint,omitempty"`
	// UsableLabels are the labels that the team's resources may have, as KEY=VALUE.
	UsableLabels []string `cbor:"9,keyasint,omitempty"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty"`
	// Ceded are the exact names of other teams that fall under this team's prefixes, and so are not its own. The commands keep it current.
	Ceded []NamePattern `cbor:"91,keyasint,omitempty" since:"11"`
}

// NamePattern is a name, or a prefix followed by "*". It applies to one kind if it begins with that kind in lower case and a slash.
type NamePattern string

// Split returns the pattern's kind, which is empty for all kinds, and its name or prefix.
func (p NamePattern) Split() (kind, name string, isPrefix bool) {
	kind, name, hasKind := strings.Cut(string(p), "/")
	if !hasKind {
		kind, name = "", kind
	}
	name, isPrefix = strings.CutSuffix(name, "*")
	return kind, name, isPrefix
}

// Matches reports whether the pattern covers a name. A name with a "*" is covered only if every name that it stands for is.
func (p NamePattern) Matches(kind, name string) bool {
	ownKind, own, isPrefix := p.Split()
	coversKind := ownKind == "" || ownKind == kind
	return coversKind && (name == own || (isPrefix && strings.HasPrefix(name, own)))
}

// Overlaps reports whether some name matches both patterns. It ignores case, so that no team can imitate the names of another.
func (p NamePattern) Overlaps(other NamePattern) bool {
	p, other = NamePattern(strings.ToLower(string(p))), NamePattern(strings.ToLower(string(other)))
	kind, name, _ := p.Split()
	otherKind, otherName, _ := other.Split()
	for _, k := range []string{kind, otherKind} {
		if (p.Matches(k, name) && other.Matches(k, name)) || (p.Matches(k, otherName) && other.Matches(k, otherName)) {
			return true
		}
	}
	return false
}

// winsOver reports whether p is an exact name under the prefix other.
func (p NamePattern) winsOver(other NamePattern) bool {
	_, name, isPrefix := p.Split()
	_, prefix, otherIsPrefix := other.Split()
	return !isPrefix && otherIsPrefix && strings.HasPrefix(name, prefix) && p.Overlaps(other)
}

// OwnsName reports whether a name is the team's. An exact name of another team wins over a prefix, whatever its case, so that it cannot be
// imitated.
func (t *Team) OwnsName(kind, name string) bool {
	isCeded := slices.ContainsFunc(t.Ceded, func(p NamePattern) bool {
		return NamePattern(strings.ToLower(string(p))).Matches(kind, strings.ToLower(name))
	})
	return !isCeded && slices.ContainsFunc(t.Owns, func(p NamePattern) bool { return p.Matches(kind, name) })
}

// CededTo returns the exact names of the other teams that win over t's prefixes.
func (t *Team) CededTo(teams iter.Seq[*Team]) (ceded []NamePattern) {
	for other := range teams {
		for _, name := range other.Owns {
			if other.Name != t.Name && slices.ContainsFunc(t.Owns, name.winsOver) {
				ceded = append(ceded, name)
			}
		}
	}
	return ceded
}

// updateCeded sets Team.Ceded in the teams that have a prefix for one of names. Their ModifyIndex stays, because nobody has edited them.
func updateCeded(tx *txn, names []NamePattern) {
	teams := slices.Collect(store.All(tx.db, tableTeams))
	for _, t := range teams {
		if !slices.ContainsFunc(names, func(name NamePattern) bool { return slices.ContainsFunc(t.Owns, name.winsOver) }) {
			continue
		}
		next := *t
		next.Ceded = t.CededTo(slices.Values(teams))
		put(tx, tableTeams, &next)
	}
}

// PutTeam creates or replaces a team. It fails with ErrExists if the team's names overlap those of another.
type PutTeam struct {
	Time int64 `cbor:"1,keyasint"`
	Team Team  `cbor:"2,keyasint"`
	// ExactNamesWin permits an exact name of one team under a prefix of another.
	ExactNamesWin bool `cbor:"91,keyasint,omitempty" since:"11"`
}

// DeleteTeam removes a team and revokes its admin tokens. The team's resources remain.
type DeleteTeam struct {
	Time int64  `cbor:"1,keyasint"`
	Name string `cbor:"2,keyasint"`
}

func (c *PutTeam) apply(tx *txn) (any, error) {
	view := tx.view()
	if _, other := view.TeamOverlapping(c); other != nil {
		return nil, ErrExists
	}
	names := c.Team.Owns
	if old, ok := view.Team(c.Team.Name); ok {
		names = slices.Concat(names, old.Owns)
	}
	c.Team.Ceded = c.Team.CededTo(view.Teams())
	if err := replace(tx, tableTeams, c.Team.Name, &c.Team, func(t *Team) *Meta { return &t.Meta }, c.Time, nil); err != nil {
		return nil, err
	}
	updateCeded(tx, names)
	return nil, nil
}

func (c *DeleteTeam) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableTeams, c.Name)
	if !ok {
		return nil, ErrNotFound
	}
	remove(tx, tableTeams, old)
	updateCeded(tx, old.Owns)
	for _, t := range matching(tx, tableAdminTokens, func(t *AdminToken) bool { return t.Team == c.Name && t.RevokedIndex == 0 }) {
		if err := revokeSubject(tx, c.Time, RevokeToken, t.ID); err != nil {
			return nil, fmt.Errorf("revoke admin token %s: %w", t.ID, err)
		}
	}
	return nil, nil
}

// Team finds a team by name.
func (v View) Team(name string) (*Team, bool) { return store.Get(v.db, tableTeams, name) }

// Teams lists all teams by name.
func (v View) Teams() iter.Seq[*Team] { return store.All(v.db, tableTeams) }

// TeamOverlapping finds another team that would also own some of the names in c.Team.Owns[position]. other is nil if there is none.
func (v View) TeamOverlapping(c *PutTeam) (position int, other *Team) {
	for other := range v.Teams() {
		for i, own := range c.Team.Owns {
			conflicts := func(theirs NamePattern) bool {
				isResolved := c.ExactNamesWin && (own.winsOver(theirs) || theirs.winsOver(own))
				return own.Overlaps(theirs) && !isResolved
			}
			if other.Name != c.Team.Name && slices.ContainsFunc(other.Owns, conflicts) {
				return i, other
			}
		}
	}
	return 0, nil
}

func (m *merge) teams() error { return restoreAll[Team](m) }
