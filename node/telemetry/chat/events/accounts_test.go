package events

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	roundsPerDay = int(24 * time.Hour / Interval)
	sentry       = "https://mcp.sentry.dev" // only its profile is used
	reconnected  = "Connected again: the shared account of `errors`"
)

// expiring returns the warning about the upstream "errors". Virtual time begins on 1 January 2000.
func expiring(date string) string {
	return "Warning: the shared account of errors expires at " + date + "T00:00:00Z, because its provider ends a grant 30 days after " +
		"the consent. An administrator connects it at https://gateway.example/connect/errors"
}

// connect stores an account, as ann's consent would. It creates the upstream if necessary.
func (b *bench) connect(name, issuer string, isShared bool) {
	const ann = "corp#ann"
	b.Must(
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "me"}},
		&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann"}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
			Name: name, URL: "https://mcp.example", Grant: raftfsm.GrantAuthorizationCode, Issuer: issuer, ClientID: "me", SharedAccount: isShared,
		}},
	)
	u, _ := b.Read().Upstream(name)
	now, flow, id := time.Now().UnixMilli(), rand.Text(), u.CredentialFor(ann)
	sealed, err := b.Control.Seal(crypto.SecretString("canary"), crypto.Binding{Kind: "test", ID: id, Generation: 1})
	if err != nil {
		b.t.Fatal(err)
	}
	hash := sha256.Sum256([]byte(flow))
	b.Must(
		&raftfsm.PutFlow{Time: now, Sealed: sealed, Flow: raftfsm.Flow{
			ID: flow, Kind: raftfsm.FlowConnect, User: ann, Upstream: name, UpstreamIndex: u.BindingIndex, Issuer: issuer, ClientID: "me",
			Shared: isShared, ExpireTime: now + 1,
		}},
		&raftfsm.TakeFlow{Time: now, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: "n1"}},
		&raftfsm.ConnectCredential{Time: now, Flow: flow, Attempt: flow, RefreshToken: sealed, Credential: raftfsm.Credential{
			ID: id, Upstream: name, Subject: u.SubjectFor(ann), Grant: u.Grant, State: raftfsm.CredentialActive,
			Generation: b.Read().NextGeneration(id), Sealed: map[string][]byte{"eu": []byte("canary")}, RefreshHash: hash[:],
		}},
	)
}

// skip lets days pass without a leader, which is much faster than running their rounds, and then elects one.
func (b *bench) skip(days int) {
	b.stop()
	b.run(days * roundsPerDay)
	b.elect()
}

func TestExpiryOfASharedAccountIsAnnouncedOnceAWeekBefore(t *testing.T) {
	for name, afterWarning := range map[string]func(*bench){
		"it is connected again, and its next grant expires too": func(b *bench) {
			b.connect("errors", sentry, true)
			b.wantAfter(1, reconnected)
			b.skip(22)
			b.wantAfter(1, "")
			b.skip(1)
			b.wantAfter(1, expiring("2000-02-24"))
		},
		"it is connected again while there is no leader": func(b *bench) {
			b.stop()
			b.connect("errors", sentry, true)
			b.skip(23)
			b.wantAfter(1, expiring("2000-02-24"))
		},
		"the date passes under new leaders": func(b *bench) {
			for range 10 {
				b.skip(1)
				b.wantAfter(2, "")
			}
		},
		"the account is revoked": func(b *bench) {
			b.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: "errors:account"}})
			b.wantAfter(2, "")
			if told, _ := b.Read().Announced(); len(told.Expiring) > 0 {
				b.t.Errorf("the record still holds %v, want no account", told.Expiring)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				b.connect("errors", sentry, true)
				b.connect("personal", sentry, false)
				b.connect("unlimited", "https://login.example", true)
				b.skip(22)
				b.wantAfter(roundsPerDay-1, "")
				b.wantAfter(1, expiring("2000-01-31"))
				b.skip(1)
				b.wantAfter(0, "")
				afterWarning(b)
			})
		})
	}
}

func TestWarningsAboutManyAccountsAllArriveAfterAnOutageOfTheWebhook(t *testing.T) {
	onBench(t, func(b *bench) {
		const accounts = 20
		for i := range accounts {
			b.connect(fmt.Sprint("errors-", i), sentry, true)
		}
		b.respond = func(w http.ResponseWriter, _ string) { w.WriteHeader(http.StatusBadGateway) }
		b.skip(23)
		b.wantAfter(2, "")
		b.respond = nil
		b.run(accounts)
		posts, text := len(b.accepted), b.read()
		for i := range accounts {
			if got := strings.Count(text, fmt.Sprintf("of errors-%d expires", i)); got != 1 || posts > 5 {
				t.Errorf("errors-%d was announced %d times in %d posts, want once in at most 5", i, got, posts)
			}
		}
	})
}
