package people

import (
	"cmp"
	"net/http"
	"net/url"
	"time"
)

// ifSubIsKnown wraps a step so that it is skipped unless the gateway knows the user's claim "sub": either that claim is
// the user id, or the user has signed in.
func ifSubIsKnown(run func(*world, step) bool) func(*world, step) bool {
	return func(w *world, s step) bool { return (w.userClaim == "sub" || w.who(s).hasSignedIn()) && run(w, s) }
}

// revokeHolders revokes a user in the model, along with the people of the same name at former issuers. It returns all the revoked people.
func (w *world) revokeHolders(u *user, keep time.Duration) []*person {
	holders := w.holders(u.person, w.userClaim == "sub")
	for _, p := range holders {
		w.revoke(p, keep)
	}
	return holders
}

func (w *world) changePassword(s step) bool {
	u := w.who(s)
	w.sendEvent(u, "caep", "credential-change", object{"credential_type": "password", "change_type": "revoke", "initiating_entity": "user"})
	for _, p := range w.holders(u.person, w.userClaim == "sub") {
		w.revokeRoutinely(p, week)
	}
	return true
}

func (w *world) compromise(s step) bool {
	w.sendEvent(w.who(s), "risc", "credential-compromise", object{"credential_type": "password"})
	w.revokeHolders(w.who(s), 0)
	return true
}

func (w *world) logOut(s step) bool {
	w.sendEvent(w.who(s), "caep", "session-revoked", object{"initiating_entity": "user"})
	return true
}

func (w *world) disable(s step) bool {
	u := w.who(s)
	if u.hasLeft || u.blocked {
		return false
	}
	w.sendEvent(u, "risc", "account-disabled", object{})
	for _, p := range w.revokeHolders(u, w.gracePeriod()) {
		p.block()
	}
	return true
}

func (w *world) enable(s step) bool {
	u := w.who(s)
	// Skip this step if SCIM deactivated the person under an id other than their token subject. The account-enabled event names only the
	// subject, so it would not apply to their SCIM record.
	if u.hasLeft && u.matchesOnlyByName() {
		return false
	}
	w.sendEvent(u, "risc", "account-enabled", object{})
	u.blocked, u.hasLeft = false, false
	if u.users["sub"].isProvisioned() {
		u.record.active = true
	}
	return true
}

func (w *world) postRevocation(kind, id string) {
	w.admin("revocations", object{"kind": kind, "id": id, "wait": true}).expect(true)
}

func (w *world) revokeUser(s step) bool {
	u := w.who(s)
	w.postRevocation("user", u.id())
	w.revokeHolders(u, 0)
	return true
}

func (w *world) revokeLogin(s step) bool {
	u := w.who(s)
	isAmbiguous := u.users["oid"].hasSignedIn() || (!u.isProvisioned() && u.users["sub"].hasSignedIn())
	if !u.record.active || isAmbiguous || w.newcomers[u.firstName()] > 0 {
		return false
	}
	w.postRevocation("user", u.login())
	for _, p := range w.holders(u.person, !u.matchesOnlyByName()) {
		w.revoke(p, 0)
	}
	return true
}

func (w *world) revokeToken(s step) bool {
	t := w.latest(s, gatewayToken, ownToken, editorToken)
	if t == nil || w.caller(t) == nil {
		return false
	}
	w.postRevocation("token", t.value)
	cmp.Or(t.parent, t).revoked = true
	return true
}

func (w *world) revokeAppToken(step) bool {
	w.postRevocation("token", w.agents["chat"].value)
	w.agents["chat"].revoked = true
	w.agents["chat"] = w.issueAgentToken("chat")
	return true
}

// revokeEditors revokes the built-in agent, as which all editors act. That stores a record of the agent, which no file declares.
func (w *world) revokeEditors(step) bool {
	w.postRevocation("agent", "interactive")
	for _, t := range w.tokens {
		if t.kind == editorToken {
			t.parent.revoked = true
		}
	}
	return true
}

func (w *world) revokeAccount(s step) bool {
	u := w.who(s)
	if w.accountOf(u) == "" {
		return false
	}
	w.postRevocation("credential", "mail:user/"+u.id())
	u.account.needsSignIn = true
	u.account.setAside(0)
	return true
}

func (w *world) suspend(s step) bool {
	u := w.who(s)
	w.admin("revocations", object{"kind": "user", "id": u.id(), "suspend": true, "wait": true}).expect(true)
	for _, p := range w.revokeHolders(u, week) {
		p.suspended = true
	}
	return true
}

// suspendRecord suspends a person by the externalId of their SCIM record. The step runs only if that id differs from the person's token
// subject, to test that the gateway finds the person by login.
func (w *world) suspendRecord(s step) bool {
	p := w.who(s).person
	if !p.record.active || !p.matchesOnlyByName() {
		return false
	}
	w.admin("revocations", object{"kind": "user", "id": "corp#" + p.externalID(), "suspend": true, "wait": true}).expect(true)
	for _, holder := range w.holders(p, false) {
		w.revoke(holder, week)
	}
	p.suspended, p.record.isSuspended = true, true
	return true
}

func (w *world) admit(s step) bool {
	u := w.who(s)
	if !u.isShutOut() {
		return false
	}
	// If the gateway knows a deactivated person only by their SCIM login, admitting them would make their old tokens work again. So revoke
	// those tokens first, as the manual advises.
	if u.hasLeft && u.matchesOnlyByName() && !u.hasStoredNames() {
		w.revokeUser(s)
	}
	if u.record.isSuspended {
		w.admin("admissions", object{"kind": "user", "id": "corp#" + u.externalID()}).expect(true)
		u.record.isSuspended = false
	}
	if w.admin("admissions", object{"kind": "user", "id": u.id()}).expect(!u.users["sub"].isProvisioned() || u.record.active) {
		u.suspended, u.blocked, u.hasLeft = false, false, false
	}
	return true
}

func (w *world) erase(s step) bool {
	u := w.who(s)
	if !u.hasSignedIn() || u.record.active {
		return false
	}
	w.sendJSON(http.MethodDelete, "/v1/users/"+url.PathEscape(u.id())+"?block=true", w.owner, nil).expect(true)
	for _, p := range w.revokeHolders(u, 0) {
		// The gateway may have no data to erase for a person who never signed in. The model cannot predict their access afterwards.
		p.isUnspecified = p.isUnspecified || !p.users[w.userClaim].hasSignedIn()
		p.blocked = true
		p.erase()
	}
	return true
}
