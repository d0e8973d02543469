package events

import (
	"maps"
	"time"

	"github.com/sallyport-gateway/sallyport/node/telemetry/chat"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	accountExpiring    eventType = "account.expiring"
	accountReconnected eventType = "account.reconnected" // an account that was announced as expiring has a new grant
)

// composeAccountNews builds a message that warns once of each shared account's expiry, and says when the account has been connected
// again. Other warnings are not announced, but this one is the only chance to act before every call fails. Lines that do not fit are
// left to the next round.
func (a *announcer) composeAccountNews(view raftfsm.View, now time.Time) (m message) {
	var lines []chat.Text
	room := maxLines
	for account := range view.CredentialsOf(raftfsm.SubjectAccount) {
		u, ok := view.Upstream(account.Upstream)
		if !ok {
			continue
		}
		toldConsent, isTold := a.told.Expiring[u.Name]
		if isTold && toldConsent == account.ConsentTime {
			continue
		}
		e := event{Type: accountReconnected, Upstream: u.Name}
		line := chat.Format("Connected again: the shared account of %s", quote(u.Name))
		if warning, isDue := a.AccountExpiry(view, u, now); isDue {
			e.Type = accountExpiring
			line = chat.Format("Warning: %s. An administrator connects it at %s",
				chat.Words(warning.Message), chat.Link(a.ConnectPage(view, u.Name)))
		} else if !isTold {
			continue
		}
		room -= len(line.String() + "\n")
		if len(lines) > 0 && room < 0 {
			break
		}
		lines = append(lines, line)
		m.Events = append(m.Events, e)
	}
	m.text = chat.Join(append(lines, footer(view, a.ConsolePath)), "\n")
	return m
}

// forgetEndedAccounts drops the accounts that have lost their tokens. Their conditions announce the failure and the recovery.
func forgetEndedAccounts(view raftfsm.View, told map[string]int64) {
	maps.DeleteFunc(told, func(name string, _ int64) bool {
		account, ok := view.SharedAccount(name)
		return !ok || len(account.Sealed) == 0
	})
}
