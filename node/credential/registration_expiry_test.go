package credential

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	day        = 24 * time.Hour
	clientLife = 90 * day
	// The authentication methods of an authorization server, as in its metadata.
	secretOrPublic, onlySecret = `"client_secret_post","none"`, `"client_secret_post"`
)

// newExpiringClients returns a fixture whose upstream "crm" is at a server that states an end for each client with a secret.
func newExpiringClients(t *testing.T, level uint16, methods string) (*fixture, *authority) {
	f, a := newFixtureAt(t, level), newAuthority(t)
	a.withRegistration(t, methods, clientLife)
	f.setUpAccounts(a)
	f.putAtVendor("crm", a)
	return f, a
}

func (f *fixture) clientExpiries() []raftfsm.ClientExpiry {
	return f.store.Read().ClientExpiries(f.now())
}

func TestClientNearItsEndConnectsNoAccountButKeepsRefreshingItsOwn(t *testing.T) {
	for methods, isCertain := range map[string]bool{secretOrPublic: false, onlySecret: true} {
		t.Run(methods, func(t *testing.T) {
			f, _ := newExpiringClients(t, raftfsm.Level, methods)
			old := f.connect().ClientID
			f.clock.Store(int64(clientLife - 15*day))
			if got, expiries := f.begin().ClientID, f.clientExpiries(); got != old || len(expiries) > 0 {
				t.Errorf("15 days before the end: got the client %s and the expiries %+v, want %s and none", got, expiries, old)
			}
			f.clock.Add(int64(2 * day))
			if f.begin().ClientID == old {
				t.Errorf("13 days before its end, the client %s connects an account", old)
			}
			// The fake server states ends by the real clock, so the successor is near its end too. It has no account yet.
			if got := f.clientExpiries(); len(got) != 1 || got[0].Upstream != "crm" || got[0].Accounts != 1 || got[0].IsCertain != isCertain {
				t.Errorf("got the expiries %+v, want one for ann's account, with IsCertain = %v", got, isCertain)
			}
			f.registeredAfterCleanup()
			f.checkRefreshable()
		})
	}
}

func TestPublicClientIsKeptAfterItsPossibleEnd(t *testing.T) {
	f, a := newExpiringClients(t, raftfsm.Level, secretOrPublic)
	f.clock.Store(int64(-time.Minute))
	account := f.connect()
	f.clock.Store(int64(clientLife + day))
	if got := f.begin().ClientID; got == account.ClientID {
		t.Errorf("after its possible end, the client %s connects an account", got)
	}
	f.registeredAfterCleanup()
	f.checkRefreshable()

	// A refresh after the possible end shows that the server keeps the client. Refreshes have the real clock, so the end is moved.
	r, _ := f.store.Read().RegistrationOf(a.URL, account.ClientID)
	passed := *r
	passed.PossibleEndTime = time.Now().UnixMilli() - 1
	f.apply(&raftfsm.PutRegistration{Registration: passed})
	if got := f.clientExpiries(); len(got) != 1 {
		t.Errorf("before a refresh, got the expiries %+v, want one", got)
	}
	if err := f.refresh.Renew(t.Context(), account.ID, account.Generation); err != nil {
		t.Fatal(err)
	}
	if got := f.clientExpiries(); len(got) > 0 {
		t.Errorf("after a refresh, got the expiries %+v, want none", got)
	}
}

func TestPublicClientNearItsEndIsNotUsedWhileRegistrationFails(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	a.metadata = `,"registration_endpoint":"` + a.URL + `/closed"`
	f.setUpAccounts(a)
	f.putAtVendor("crm", a)
	f.apply(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
		Issuer: f.clientKeyAt(a.URL), ClientID: "c", RedirectURI: publicBase + PathCallback, PossibleEndTime: f.now().Add(day).UnixMilli(),
	}})
	if to, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"}); !errors.Is(err, ErrServer) {
		t.Errorf("Connect = %q, %v; want ErrServer", to, err)
	}
}

func TestClientFromBeforeTheUpgradeGetsItsPossibleEndAtTheNextRegistration(t *testing.T) {
	f, _ := newExpiringClients(t, raftfsm.FeatureClientEnds.Level()-1, secretOrPublic)
	f.clock.Store(int64(-80 * day))
	f.connect()
	f.clock.Store(0)
	f.finishUpgrade()
	f.begin()
	got := f.clientExpiries()
	if len(got) != 1 || time.Until(time.UnixMilli(got[0].Time)).Round(time.Hour) != 10*day {
		t.Errorf("got the expiries %+v, want one in 10 days", got)
	}
}

func TestRefusalOfAReplacedClientAsksItsUsersToReconnectAndDoesNotFailTheUpstream(t *testing.T) {
	f, a := newExpiringClients(t, raftfsm.Level, secretOrPublic)
	connectAs := func(name string) {
		f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + name, IdP: "corp", Subject: name}})
		if err := f.finish(f.beginAs("corp#" + name)); err != nil {
			t.Fatal(err)
		}
	}
	old := f.connect()
	connectAs("cay") // a client with only one account is given up sooner
	f.clock.Store(int64(clientLife - day))
	connectAs("bob")
	a.setTokenHandler(respondWith(http.StatusUnauthorized, unknownClient))
	f.failRefresh(old)
	if got := f.annsAccount(); got.State != raftfsm.CredentialActive || !strings.Contains(got.Problem, "connect again") {
		t.Errorf("the refused account is %s with the problem %q, want it active with advice to connect again", got.State, got.Problem)
	}
	var problems []health.Condition
	for _, c := range NewHealth(f.Manager).Conditions() {
		if c.NeedsAttention() {
			problems = append(problems, c)
		}
	}
	if len(problems) != 1 || problems[0].Kind != health.UserCredentials || problems[0].State != health.Warning {
		t.Errorf("the problems are %+v, want only a warning about users' credentials", problems)
	}

	bobs, _ := f.store.Read().Credential("crm:user/corp#bob")
	f.failRefresh(bobs)
	f.waitForFailure("crm", raftfsm.FailureClient) // a refusal of the current client still concerns the upstream
}
