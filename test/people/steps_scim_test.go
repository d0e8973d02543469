package people

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// employee returns the person to whom a SCIM step applies. SCIM records always belong to the original issuer (rightPath), even while the
// gateway is configured with another one.
func (w *world) employee(s step) *person {
	return w.user(rightPath, w.holderOf(s.arguments["who"])).person
}

// provision creates, reactivates or updates a person's SCIM record.
func (w *world) provision(s step) bool {
	p, domain := w.employee(s), cmp.Or(s.arguments["domain"], staff)
	method, path := http.MethodPut, "Users/"+p.record.id
	if p.record.id == "" {
		method, path = http.MethodPost, "Users"
	}
	if p.isUnspecified || (w.issuer != rightPath && p.record.id == "") {
		return false
	}
	r := w.scim(method, path, object{
		"schemas": []string{"urn:ietf:params:scim:schemas:core:2.0:User"}, "userName": p.login(), "externalId": p.externalID(),
		"active": true, "emails": []object{{"value": p.address(domain), "primary": true}},
	})
	if w.issuer != rightPath {
		if r.Code != http.StatusServiceUnavailable {
			panic(difference{fmt.Sprintf("the update of a dormant record gets %d, want 503", r.Code), r.String()})
		}
		return true
	}
	// A person can have two user ids, from the claims "sub" and "oid". SCIM unblocks the first, but may leave the second blocked. So the test
	// stops checking a blocked person who has signed in with the second.
	p.isUnspecified = p.blocked && !p.matchesOnlyByName() && p.users["oid"].isKnown
	p.hasLeft = false
	p.blocked = p.blocked && p.matchesOnlyByName()
	p.record.id, p.record.domain, p.record.active = r.field("id"), domain, true
	return true
}

// passLogin gives the login of a person who has left to a new employee. Like Okta, the SCIM client reuses the inactive record with that
// login instead of creating a new one.
func (w *world) passLogin(s step) bool {
	leaver := w.employee(s)
	if w.issuer != rightPath || !leaver.hasLeft || leaver.record.id == "" || leaver.matchesOnlyByName() {
		return false
	}
	w.passRecord(leaver)
	return w.provision(s)
}

// canLeave reports whether a step may deactivate this person through SCIM, which needs a SCIM record. An inactive record no longer counts
// as the person's own once an administrator has restored their access.
func (p *person) canLeave() bool {
	return !p.isUnspecified && p.record.id != "" && (p.record.active || p.hasLeft)
}

func (w *world) leave(p *person, keep time.Duration) {
	// If the SCIM record is suspended, stop checking this person. Deactivating or deleting the record may or may not lift the suspension.
	p.isUnspecified = p.isUnspecified || p.record.isSuspended
	for _, holder := range w.holders(p, p.record.active && !p.matchesOnlyByName()) {
		holder.record.active, holder.hasLeft = false, true
		w.revoke(holder, keep)
	}
}

func (w *world) deactivate(s step) bool {
	p := w.employee(s)
	if !p.canLeave() {
		return false
	}
	w.patch("Users/"+p.record.id, "replace", "active", false).expect(true)
	w.leave(p, w.gracePeriod())
	return true
}

func (w *world) deprovision(s step) bool {
	p := w.employee(s)
	if !p.canLeave() {
		return false
	}
	w.scim(http.MethodDelete, "Users/"+p.record.id, nil).expect(true)
	w.leave(p, 0)
	p.record = record{}
	// A person who has signed in stays blocked after their SCIM record is deleted, because a new record with the same
	// login may belong to someone else.
	p.blocked = p.blocked || p.hasStoredNames()
	return true
}

func (w *world) group(s step) *group {
	return &w.tenant(w.issuer).groups[slices.Index(choices["group"], s.arguments["group"])]
}

func (w *world) putGroup(s step) bool {
	at, g, name := w.tenant(w.issuer), w.group(s), s.arguments["name"]
	switch {
	case w.issuer != rightPath || at.groups[0].name == name || at.groups[1].name == name:
		return false
	case g.id == "":
		r := w.scim(http.MethodPost, "Groups", object{"schemas": []string{"urn:ietf:params:scim:schemas:core:2.0:Group"}, "displayName": name})
		*g = group{id: r.field("id"), members: map[string]bool{}}
	default:
		w.patch("Groups/"+g.id, "replace", "displayName", name).expect(true)
	}
	at.nameGroup(g, name)
	return true
}

func (w *world) toggleMember(s step) bool {
	p, g := w.employee(s), w.group(s)
	switch {
	case g.id == "" || p.record.id == "":
		return false
	case g.members[p.record.id]:
		w.patch("Groups/"+g.id, "remove", "members", []object{{"value": p.record.id}}).expect(true)
		delete(g.members, p.record.id)
	default:
		w.patch("Groups/"+g.id, "add", "members", []object{{"value": p.record.id}}).expect(true)
		g.members[p.record.id] = true
	}
	return true
}

func (w *world) deleteGroup(s step) bool {
	g := w.group(s)
	if g.id == "" {
		return false
	}
	w.scim(http.MethodDelete, "Groups/"+g.id, nil).expect(true)
	w.tenant(w.issuer).deleteGroup(g)
	return true
}
