// Package person holds what the gateway knows about a user or a workload. Package identity resolves these facts, and policies,
// redactions and checks read them. A doubtful or unknown fact can take access away, and never gives it.
package person

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Facts describe one user. The slices, maps and pointers are shared and must not be modified.
type Facts struct {
	Email string
	// Groups are prefixed with their identity provider (IDP#NAME). If they are unknown, GroupsUnknown explains why.
	Groups        []string
	GroupsUnknown string
	// Claims are the attributes that policies read as tags.
	Claims map[string]string
	// Unknown is nil if the email address and every attribute is either known or known to be absent.
	Unknown *Unknown
	// Doubts is nil if all sources agree.
	Doubts *Doubts
	// AssumedID is set only by Assuming. It is a linked id that the user has in this reading, besides their own.
	AssumedID string
	// Workload is set in place of all other facts if the caller is a machine with a token of an identity provider.
	Workload *Workload
}

// Unknown lists the facts, other than groups, that the user may have although no source has supplied them.
type Unknown struct {
	Email  bool
	Claims []string
	// Reason explains the cause and the remedy to the caller.
	Reason string
}

// Doubts holds what less authoritative sources say about a user, where that differs from the Facts. For example, a token's groups claim
// may name a group in which SCIM does not list the user.
//
// A reading is the Facts with none, some or all of the doubts assumed to be true. A call is allowed only if the policies allow it in every
// reading, so a doubt can take access away but never give it.
type Doubts struct {
	// ClaimedGroups are in a groups claim, but not among the user's groups in SCIM. FormerGroups are the earlier names of the user's groups.
	// Both lists include the parents of their groups.
	ClaimedGroups, FormerGroups []string
	// ParentGroups contain groups of the user. See the function of that name.
	ParentGroups []string
	// Claims are attributes of the last sign-in that the caller's token lacks.
	Claims map[string]string
	// Email is another address of the user. EmailSource names where it comes from.
	Email, EmailSource string
	// LinkedIDs are the other user ids that the same person may have.
	LinkedIDs []string
}

// IsEmpty reports whether nothing is in doubt.
func (d *Doubts) IsEmpty() bool {
	return !d.MayBeConfirmed() && len(d.LinkedIDs)+len(d.ParentGroups) == 0
}

// MayBeConfirmed reports whether a doubt could become a fact that gives access, which a linked id or a parent group never does.
// d may be nil.
func (d *Doubts) MayBeConfirmed() bool {
	return d != nil && (len(d.ClaimedGroups)+len(d.FormerGroups)+len(d.Claims) > 0 || d.Email != "")
}

// IDs returns the linked ids. d may be nil.
func (d *Doubts) IDs() []string {
	if d == nil {
		return nil
	}
	return d.LinkedIDs
}

// Describe names each disagreeing source. It leaves out addresses and the values of attributes, because denials are audited.
func (d *Doubts) Describe() (sources []string) {
	if d == nil {
		return nil
	}
	if len(d.ClaimedGroups) > 0 {
		sources = append(sources, "the groups claim lists "+strings.Join(d.ClaimedGroups, ", ")+", although SCIM does not")
	}
	if len(d.FormerGroups) > 0 {
		sources = append(sources, "a renamed or deleted group of the user was called "+strings.Join(d.FormerGroups, ", "))
	}
	if len(d.ParentGroups) > 0 {
		sources = append(sources, "the user is in a subgroup of "+strings.Join(d.ParentGroups, ", "))
	}
	if len(d.Claims) > 0 {
		sources = append(sources, "the last sign-in supplied "+strings.Join(slices.Sorted(maps.Keys(d.Claims)), ", ")+", which the token lacks")
	}
	if d.Email != "" {
		sources = append(sources, d.EmailSource+" has an email address that no sign-in has confirmed")
	}
	if len(d.LinkedIDs) > 0 {
		sources = append(sources, "the same person has another user id")
	}
	return sources
}

// Combinations returns every non-empty subset of the doubts' sources, each after its own subsets. A subset has at most one linked id.
//
// Assuming all doubts at once is not enough, because one can cancel another. Suppose that a policy forbids a call to a group's former
// name, unless the user is in an exempt group. An outdated claim of the exempt group would then hide the forbid.
func (d *Doubts) Combinations() (combinations []Doubts) {
	combine := func(differs bool, add func(Doubts) Doubts) {
		if !differs {
			return
		}
		earlier := combinations
		combinations = append(combinations, add(Doubts{}))
		for _, c := range earlier {
			combinations = append(combinations, add(c))
		}
	}
	combine(len(d.ClaimedGroups) > 0, func(c Doubts) Doubts { c.ClaimedGroups = d.ClaimedGroups; return c })
	combine(len(d.FormerGroups) > 0, func(c Doubts) Doubts { c.FormerGroups = d.FormerGroups; return c })
	combine(len(d.ParentGroups) > 0, func(c Doubts) Doubts { c.ParentGroups = d.ParentGroups; return c })
	combine(len(d.Claims) > 0, func(c Doubts) Doubts { c.Claims = d.Claims; return c })
	combine(d.Email != "", func(c Doubts) Doubts { c.Email, c.EmailSource = d.Email, d.EmailSource; return c })
	withoutID := combinations
	for i := range d.LinkedIDs {
		id := d.LinkedIDs[i : i+1]
		combinations = append(combinations, Doubts{LinkedIDs: id})
		for _, c := range withoutID {
			c.LinkedIDs = id
			combinations = append(combinations, c)
		}
	}
	return combinations
}

// Groups returns all doubtful groups. d may be nil.
func (d *Doubts) Groups() []string {
	if d == nil {
		return nil
	}
	return slices.Concat(d.ClaimedGroups, d.FormerGroups, d.ParentGroups)
}

// Assuming returns the facts as they are if d, which is one of the Combinations, is true.
func (f Facts) Assuming(d *Doubts) Facts {
	f.Doubts = nil
	f.Groups = slices.Concat(f.Groups, d.ClaimedGroups, d.FormerGroups, d.ParentGroups)
	if d.Email != "" {
		f.Email = d.Email
	}
	if len(d.LinkedIDs) > 0 {
		f.AssumedID = d.LinkedIDs[0]
	}
	if len(d.Claims) > 0 {
		claims := maps.Clone(d.Claims)
		maps.Copy(claims, f.Claims)
		f.Claims = claims
	}
	return f
}

// WithGroups returns the facts of the user as a member of exactly these groups.
func (f Facts) WithGroups(groups []string) Facts {
	f.Groups, f.GroupsUnknown = groups, ""
	var doubts Doubts
	if f.Doubts != nil {
		doubts = *f.Doubts
	}
	doubts.ClaimedGroups, doubts.FormerGroups = nil, nil
	doubts.ParentGroups = ParentGroups(groups)
	f.Doubts = nil
	if !doubts.IsEmpty() {
		f.Doubts = &doubts
	}
	return f
}

// MayBeIn reports whether any reading has the user in a group of their own identity provider, or the groups are unknown.
func (f *Facts) MayBeIn(group string) bool {
	if f.GroupsUnknown != "" || slices.Contains(f.Groups, group) {
		return true
	}
	d := f.Doubts
	return d != nil &&
		(slices.Contains(d.ClaimedGroups, group) || slices.Contains(d.FormerGroups, group) || slices.Contains(d.ParentGroups, group))
}

// HasSameReading reports whether two sets of facts are equal apart from their doubts.
func (f *Facts) HasSameReading(other *Facts) bool {
	return f.Email == other.Email && f.GroupsUnknown == other.GroupsUnknown && slices.Equal(f.Groups, other.Groups) &&
		maps.Equal(f.Claims, other.Claims) && f.Unknown.equal(other.Unknown) && f.AssumedID == other.AssumedID &&
		f.Workload.CacheKey() == other.Workload.CacheKey()
}

func (u *Unknown) equal(other *Unknown) bool {
	if u == nil || other == nil {
		return u == other
	}
	return u.Email == other.Email && u.Reason == other.Reason && slices.Equal(u.Claims, other.Claims)
}

// AppendCacheKey appends bytes that differ whenever any of the facts does.
func (f *Facts) AppendCacheKey(key []byte) []byte {
	// Prefix each group with its length instead of quoting it. Quoting dozens of groups would be a tenth of the cost of a cached list.
	key = binary.AppendUvarint(key, uint64(len(f.Groups)))
	for _, group := range f.Groups {
		key = append(binary.AppendUvarint(key, uint64(len(group))), group...)
	}
	key = append(key, f.Workload.CacheKey()...)
	return fmt.Appendf(key, "%q %q %q %#v %#v %q ", f.Email, f.GroupsUnknown, f.Claims, f.Unknown, f.Doubts, f.AssumedID)
}
