package wire

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The API's values say how a state came about. People need to know what to do about it, for which a few labels are enough. The console and
// the command line take them from this file, and show the cause beside them. Labels may change, so programs must read the values.
const (
	labelSuspended   = "suspended"
	labelExpired     = "expired"
	labelSignIn      = "must sign in again"
	labelReconnect   = "must reconnect"
	labelRecoverable = "recoverable"
	labelFailing     = "failing"
	labelOwnApps     = "people's own apps"
)

// AgentLabel returns an agent's name, or what the built-in agent stands for.
func AgentLabel(name string) string {
	if name == raftfsm.AgentInteractive {
		return labelOwnApps
	}
	return name
}

// RecoverableUntil returns the label of something that is out of use, and will be destroyed at the deadline.
func RecoverableUntil(deadline time.Time) string {
	return labelRecoverable + " until " + deadline.UTC().Format("2006-01-02 15:04 UTC")
}

// DirectoryEntries counts SCIM's records of users. For people, an account is only what a user connects.
func DirectoryEntries(n int) string {
	if n == 1 {
		return "1 directory entry"
	}
	return fmt.Sprintf("%d directory entries", n)
}

// Label returns the Amount for people, whereas the wording of Amount itself is stored and parsed.
func (l Loss) Label() string {
	switch l.Kind {
	case LostProvisionedAccount:
		return DirectoryEntries(l.Count)
	case LostUserBlock:
		return Count(l.Count, "suspension")
	case LostToolApproval:
		return Count(l.Count, "accepted tool definition")
	}
	return l.Amount()
}

// DefinitionLabel returns the state of the tool's definition for people. It never says "approved" or "accepted", because Approved is also
// true of a first definition, which nobody may have read.
func (t Tool) DefinitionLabel() string {
	switch {
	case t.New:
		return "new"
	case !t.Approved:
		return "changed"
	}
	return "unchanged"
}

// EffectiveStatus returns Status, or derives it if an older node has reported none.
func (u User) EffectiveStatus() UserStatus {
	if u.Disabled {
		return cmp.Or(u.Status, UserDisabled)
	}
	return cmp.Or(u.Status, UserActive)
}

// StateLabel returns the user's status for people. A status that only a newer node knows is returned as it is.
func (u User) StateLabel() string {
	switch status := u.EffectiveStatus(); status {
	case UserPaused, UserRevoked:
		return labelSignIn
	case UserSuspended:
		return labelSuspended + " by an administrator"
	case UserDisabled:
		// Without a directory entry, the record does not say whether the provider or an administrator reported the departure.
		label := labelSuspended + " as a leaver"
		if u.BarredBy != "" || u.Account == AccountProvisioned {
			label = labelSuspended + " by the identity provider"
		}
		if u.Suspended {
			label += " and by an administrator"
		}
		return label
	default:
		return string(status)
	}
}

// StateLabel returns the credential's state for people. A state that only a newer node knows is returned as it is.
func (c Credential) StateLabel() string {
	isLost := c.State == raftfsm.CredentialUncertain || c.State == raftfsm.CredentialEnded
	isFailing := c.State == raftfsm.CredentialActive && c.Needs != ""
	isSignIn := strings.HasPrefix(c.Upstream, "@")
	isPersonal := strings.HasPrefix(c.Subject, raftfsm.UserSubject(""))
	switch {
	case c.State == raftfsm.CredentialAside:
		return RecoverableUntil(c.AsideUntil)
	case isSignIn && c.State == raftfsm.CredentialActive && !c.Refreshable && !c.Expires.IsZero() && c.Expires.Before(time.Now()):
		return labelExpired
	case !isLost && !isFailing:
		return string(c.State)
	case isSignIn, isPersonal && c.Grant.OnBehalf():
		return labelSignIn
	case isPersonal, c.Subject == raftfsm.SubjectAccount:
		return labelReconnect
	}
	return labelFailing
}

// Cause says why the credential does not work, or returns "" if there is nothing to add to its label.
func (c Credential) Cause() string {
	switch c.State {
	case raftfsm.CredentialUncertain:
		return cmp.Or(c.Problem, "its refresh token may have been spent")
	case raftfsm.CredentialEnded:
		return cmp.Or(c.Problem, "the authorization server refused its refresh token")
	}
	return c.Problem
}
