package credential

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// putAtVendor stores an upstream for which the gateway must find a client at the authorization server by itself.
func (f *fixture) putAtVendor(name string, a *authority) {
	f.t.Helper()
	f.apply(&raftfsm.PutUpstream{Time: f.now().UnixMilli(), Upstream: raftfsm.Upstream{
		Name: name, URL: "https://vendor.example/" + name, Grant: raftfsm.GrantAuthorizationCode, Issuer: a.URL, Scopes: []string{"read"},
	}})
}

// connectTo connects ann's account at an upstream, and returns that account.
func (f *fixture) connectTo(name string) *raftfsm.Credential {
	f.t.Helper()
	to, err := f.Connect(f.t.Context(), ConnectRequest{User: ann, Upstream: name})
	if err == nil {
		err = f.finish(f.takeFlow(to))
	}
	if err != nil {
		f.t.Fatal(err)
	}
	c, _ := f.store.Read().Credential(raftfsm.CredentialID(name, raftfsm.UserSubject(ann)))
	return c
}

func (f *fixture) finishUpgrade() { f.apply(raftfsm.NewRaiseLevel(1, raftfsm.Level)) }

// registeredAfterCleanup returns the ids of the clients that are still registered when the connect flows have expired, and the leader has
// deleted the unused clients.
func (f *fixture) registeredAfterCleanup() string {
	f.t.Helper()
	f.apply(&raftfsm.Purge{Time: f.now().Add(time.Hour).UnixMilli()})
	if err := f.deleteUnusedClients(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	var ids []string
	for r := range f.store.Read().Registrations() {
		ids = append(ids, r.ClientID)
	}
	return strings.Join(ids, " ")
}

func TestUpstreamsShareAClientOnlyWhileTheUpgradeIsHeld(t *testing.T) {
	for name, offer := range map[string]func(*authority){
		"registered clients": func(a *authority) { a.withRegistration(t, `"client_secret_post"`, 0) },
		"metadata documents": func(a *authority) { a.metadata = `,"client_id_metadata_document_supported":true` },
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixtureAt(t, raftfsm.FeatureClientPerServer.Level()-1), newAuthority(t)
			offer(a)
			f.setUpAccounts(a)
			f.putAtVendor("crm", a)
			f.putAtVendor("crm-read", a)
			shared := f.connectTo("crm").ClientID
			if got := f.connectTo("crm-read").ClientID; got != shared {
				t.Errorf("while the upgrade is held, the second upstream has the client %s, want %s", got, shared)
			}

			f.finishUpgrade()
			second := f.connectTo("crm-read").ClientID
			f.registeredAfterCleanup()
			f.checkRefreshable()
			if requests := a.tokenRequests(); requests[len(requests)-1].Get("client_id") != shared {
				t.Errorf("the earlier account was refreshed with %v, want its client %s", requests[len(requests)-1], shared)
			}
			first := f.connectTo("crm").ClientID
			if first == second || first == shared || second == shared {
				t.Errorf("the upstreams have the clients %s and %s, want each to have its own, and neither %s", first, second, shared)
			}
			f.clock.Add(int64(time.Hour))
			f.putAtVendor("crm", a)
			if got := f.connectTo("crm").ClientID; got != first {
				t.Errorf("after an edit, the upstream has the client %s, want %s", got, first)
			}
		})
	}
}

func TestNewUpstreamDoesNotInheritTheClientOfADeletedOne(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	registeringAuthority(a)
	f.setUpAccounts(a)
	f.putAtVendor("tracker", a)
	old := f.connectTo("tracker").ClientID
	f.apply(&raftfsm.DeleteUpstream{Name: "tracker"})
	f.clock.Add(int64(time.Second))
	f.putAtVendor("tracker", a)
	if got := f.connectTo("tracker").ClientID; got == old {
		t.Errorf("the new upstream has the client %s of the deleted one, want another", got)
	}
}

func TestClientOfADeletedUpstreamIsKeptUntilItsTokensAreRevoked(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	a.withRegistration(t, `"client_secret_post"`, 0)
	f.setUpAccounts(a)
	f.putAtVendor("crm", a)
	f.putAtVendor("tracker", a)
	f.begin() // registers a client that gets no account
	f.connectTo("tracker")
	registration, _ := f.store.Read().RegistrationOf(a.URL, "client-2")
	f.apply(&raftfsm.DeleteUpstream{Name: "tracker"})
	if got := f.registeredAfterCleanup(); got != "client-1 client-2" {
		t.Errorf("before the token is revoked, the clients are %q, want both", got)
	}
	f.sendRevocations()
	if got := f.registeredAfterCleanup(); got != "client-1" {
		t.Errorf("after the token is revoked, the clients are %q, want only client-1", got)
	}
	if _, ok := f.store.Read().Secret(raftfsm.RegistrationSecret(registration.Issuer)); ok {
		t.Error("the secret of the deleted client is still stored")
	}
}

func TestUpstreamRegistersAClientWhereAnotherHasGivenUpTheMetadataDocument(t *testing.T) {
	f, s, _ := newStrictFixture(t, "")
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://[2a00::1]"}}) // never dialled
	s.documents = true
	s.documentStatus = 200
	f.beginFlows(2) // ann does not return from her attempt with the document
	f.putAtVendor("tracker", &authority{Server: s.Server})
	if got := f.connectTo("tracker").ClientID; got != "client-2" {
		t.Errorf("the second upstream has the client %s, want a registered one of its own", got)
	}
}
