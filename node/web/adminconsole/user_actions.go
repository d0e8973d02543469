package adminconsole

import (
	"cmp"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// UserActions returns the buttons that sign out, admit, suspend and erase a user, as far as the user's state gives them a purpose.
func (q *request) UserActions(u wire.User) (actions []action, err error) {
	add := func(path, label, question, why string, pairs ...string) {
		a, failure := q.Action(path, label, append(pairs, "kind", "user", "id", u.ID)...)
		a.Question, a.Destructive, a.Why = question, path != "admit", cmp.Or(why, a.Why)
		a.Subject = cmp.Or(u.Name, u.Email, u.Login, u.ID)
		if a.Destructive && a.Why == "" {
			a.Remarks = q.AgentsOf(u.ID).Remarks()
		}
		actions, err = append(actions, a), cmp.Or(err, failure)
	}
	// The API lets operators admit agents and upstreams, but admitting a user needs the same role as erasing one.
	whyNot := q.Why("POST users/erase")
	switch {
	case u.Suspended, u.BarredBy != "":
		add("admit", labelAdmitUser, "", whyNot)
	case u.Disabled && u.Account != wire.AccountProvisioned: // only the identity provider can reactivate a user's own SCIM account
		add("admit", labelAdmitUser, "This user was suspended as a leaver, and can then sign in again.", whyNot)
	}
	signOut := "Their sessions, tokens and apps stop working, and their connected accounts are destroyed."
	if !u.Suspended && !isLeaver(u) {
		signOut += " They can sign in again at once. To keep them out, suspend them."
	}
	add("revoke", labelSignOut, signOut, "")
	if !u.Suspended {
		add("revoke", labelSuspend, "Their access ends at once, and they cannot sign in until you allow it. "+
			"Their connected accounts return if they sign in again within seven days.", "", "suspend", "true")
	}
	erasure := "Their name, email address, login, claims and connections are erased. This cannot be undone."
	switch {
	case isLeaver(u):
		add("users/erase", "Erase personal data", erasure, "")
	case u.Account == wire.AccountProvisioned:
		add("users/erase", "Erase personal data", erasure, cmp.Or(whyNot, "still active in SCIM"))
	default:
		add("users/erase", "Suspend and erase personal data", erasure+" They cannot sign in until you allow it.", "", "block", "true")
	}
	return actions, err
}

func isLeaver(u wire.User) bool { return u.Disabled || u.Status == wire.UserDisabled }

// UserRowActions selects the UserActions for a row of a list, in which a leaver is erased and any other user is suspended.
func (q *request) UserRowActions(u wire.User) ([]action, error) {
	omitted := link("users/erase")
	if isLeaver(u) {
		omitted = link("revoke")
	}
	actions, err := q.UserActions(u)
	return slices.DeleteFunc(actions, func(a action) bool { return a.Why != "" || a.Path == omitted || a.Label == labelSignOut }), err
}

func eraseUser(q *request) error {
	user, err := q.api.User(q.ctx, q.Value("id"))
	if err != nil {
		return err
	}
	block := q.Value("block") != ""
	if !block && !isLeaver(user) {
		return invalid("User %s has not left, so nothing was erased. Deactivate them at the identity provider first.", user.ID)
	}
	if err := q.api.EraseUser(q.ctx, user.ID, q.Value("reason"), block); err != nil {
		return err
	}
	// The page that sent the form may have found the user by an address, or be that of a group which had no other member.
	return q.done(link("users/show", "id", user.ID),
		"Erased user "+user.ID+". The id stays, so that they remain suspended. Audit logs and backups are untouched.")
}
