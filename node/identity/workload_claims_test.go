package identity

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// platform is a gateway whose provider corp identifies workloads by their subject.
type platform struct {
	*store
	*Authenticator
	t *testing.T
}

func newPlatform(t *testing.T, attributes ...string) platform {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: login, AgentClaim: "sub", NamedClients: true, Attributes: attributes,
	}})
	p := platform{s, a, t}
	p.list("CI", "corp#repo:acme/*")
	return p
}

func (p platform) list(agent string, clients ...string) {
	p.do(&raftfsm.PutAgent{Time: time.Now().Add(-time.Hour).UnixMilli(), Agent: raftfsm.Agent{Name: agent, Clients: clients}})
}

func (p platform) job(subject string, claims map[string]string) (Caller, error) {
	all := map[string]string{"sub": subject}
	maps.Copy(all, claims)
	return p.Authenticate(p.t.Context(), token(p.t, all), "/mcp")
}

func (p platform) mustJob(subject string, claims map[string]string) Caller {
	p.t.Helper()
	c, err := p.job(subject, claims)
	if err != nil {
		p.t.Fatalf("%s is refused: %v", subject, err)
	}
	return c
}

func TestWorkloadActsAsTheAgentWithTheExactEntryOrElseTheLongestPattern(t *testing.T) {
	p := newPlatform(t)
	p.list("Web", "corp#repo:acme/web:*")
	p.list("Deploy", "corp#repo:acme/web:ref:refs/heads/main")
	p.list("Stray", "corp#repo:other*", "corp#*", "repo:other/*")
	for subject, want := range map[string]string{
		"repo:acme/docs:ref:refs/heads/main": "CI", "repo:acme/web-2:ref:refs/heads/main": "CI", "repo:acme/web:ref:refs/heads/a": "Web",
		"repo:acme/web:ref:refs/heads/main": "Deploy", "repo:acme/web:ref:refs/heads/main/a": "Web", "repo:acme/a*b/c": "CI",
		"repo:acme-evil/web:ref:refs/heads/main": "", "repo:other/web": "", "repo:other/a:ref:repo:acme/web": "",
	} {
		c, err := p.job(subject, nil)
		if (want == "" && !errors.Is(err, ErrToken)) || (want != "" && (err != nil || c.Agent.Name != want)) {
			t.Errorf("%s acts as %+v (error %v), want %q", subject, c.Agent, err, want)
		}
	}
}

func TestRefusalOfAWorkloadNamesTheAgentThatListsIt(t *testing.T) {
	p := newPlatform(t)
	p.do(&raftfsm.Revoke{Time: time.Now().UnixMilli(), Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "CI"}})
	for subject, want := range map[string]string{"repo:acme/web": "CI", "repo:stranger/web": ""} {
		_, err := p.job(subject, nil)
		if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.Agent != want {
			t.Errorf("%s: got the error %#v, want a refusal for the agent %q", subject, err, want)
		}
	}
}

func TestPatternNeverMatchesAPersonsApp(t *testing.T) {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "CI", Clients: []string{"corp#apps/*"}}})
	c := a.mustAuthenticate(t, token(t, map[string]string{"sub": "ann", "azp": "apps/editor"}))
	if c.Agent.Name != raftfsm.AgentInteractive || c.Workload != nil {
		t.Errorf("a person acts as %s with the workload %q, want the built-in agent and none", c.Agent.Name, c.Workload.ID())
	}
}

func TestRevocationOfAPatternsAgentFollowsItsWorkloadsAndSparesOthers(t *testing.T) {
	p := newPlatform(t)
	p.list("Deploy", "corp#repo:acme/web")
	p.do(&raftfsm.Revoke{Time: time.Now().UnixMilli(), Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "CI"}})
	p.do(&raftfsm.PutAgent{Time: time.Now().UnixMilli() + 1, Agent: raftfsm.Agent{Name: "Later", Clients: []string{"corp#repo:acme/docs"}}})
	for subject, want := range map[string]error{"repo:acme/site": ErrRevoked, "repo:acme/docs": ErrRevoked, "repo:acme/web": nil} {
		if _, err := p.job(subject, nil); !errors.Is(err, want) {
			t.Errorf("%s: got the error %v, want %v", subject, err, want)
		}
	}
}

func TestWorkloadKeepsThePlatformsClaimsAndTheProvidersAttributes(t *testing.T) {
	p := newPlatform(t, "team", "provider")
	claims := map[string]string{"repository": "acme/web", "ref": "refs/heads/main", "team": "shop", "sha": "4f2a", "provider": "other"}
	w := p.mustJob("repo:acme/web", claims).Workload
	want := map[string]string{"repository": "acme/web", "repository_name": "web", "ref": "refs/heads/main", "team": "shop"}
	if w.ID() != "corp#repo:acme/web" || !maps.Equal(w.Claims(), want) || w.Claim("provider") != "corp" {
		t.Errorf("got %s with %v, want corp#repo:acme/web with %v", w.ID(), w.Claims(), want)
	}
	if assumed := AssumeWorkload(p.Read(), "CI", w.ID(), claims); assumed.CacheKey() != w.CacheKey() {
		t.Errorf("a check assumes %v, but a call has %v", assumed.Claims(), w.Claims())
	}
}

func TestKeysOfAWorkloadFollowItsSubjectRunAndRepository(t *testing.T) {
	p := newPlatform(t)
	job := func(branch, repository, run, jti string) Caller {
		return p.mustJob("repo:acme/web:"+branch, map[string]string{"repository_id": repository, "run_id": run, "jti": jti})
	}
	first := job("main", "74", "1", "a")
	onOtherRef := p.mustJob("repo:acme/web:main", map[string]string{"repository_id": "74", "run_id": "1", "ref": "refs/pull/2/merge"})
	byComment := p.mustJob("repo:acme/web:main", map[string]string{"repository_id": "74", "run_id": "1", "event_name": "issue_comment"})
	for name, c := range map[string]struct {
		other Caller
		want  [3]bool // the same origin, principal and repository
	}{
		"a renewed token":                  {job("main", "74", "1", "b"), [3]bool{true, true, true}},
		"another run":                      {job("main", "74", "2", "a"), [3]bool{false, true, true}},
		"another branch":                   {job("draft", "74", "1", "a"), [3]bool{false, false, true}},
		"another ref with the subject":     {onOtherRef, [3]bool{false, false, true}},
		"a stranger's comment":             {byComment, [3]bool{false, false, true}},
		"another repository with the name": {job("main", "75", "1", "a"), [3]bool{false, false, false}},
	} {
		got := [3]bool{
			c.other.Origin(p.Read()) == first.Origin(p.Read()), c.other.Principal() == first.Principal(),
			c.other.Workload.RepositoryKey() == first.Workload.RepositoryKey(),
		}
		if got != c.want || c.other.Party() != "CI" {
			t.Errorf("%s shares %v and has the party %q, want %v and CI", name, got, c.other.Party(), c.want)
		}
	}
}

func TestPatternsAndKeysOfWorkloadsWaitForTheUpgrade(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	s := &store{State: state, t: t}
	for _, c := range statetest.Founding(raftfsm.FeatureWorkloads.Level() - 1) {
		s.do(c)
	}
	s.do(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: gateway}})
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login, AgentClaim: "sub"}})
	p := platform{s, New(Config{State: s, Providers: new(signed), Own: func(string) (*Issued, error) { return nil, ErrToken }}), t}
	p.list("CI", "corp#repo:acme/*", "corp#repo:acme/web")
	if _, err := p.job("repo:acme/docs", nil); !errors.Is(err, ErrToken) {
		t.Errorf("a pattern gives the error %v, want ErrToken as at an older node", err)
	}
	if c := p.mustJob("repo:acme/web", nil); c.Principal() != "CI" || c.Origin(p.Read()) != "" || c.Workload == nil {
		t.Errorf("got the principal %q, origin %q and workload %q, want the agent's keys", c.Principal(), c.Origin(p.Read()), c.Workload.ID())
	}
}

// An exchange would issue a token without the claims, and so one that belongs to no repository.
func TestWorkloadsTokenCannotBeExchanged(t *testing.T) {
	p := newPlatform(t)
	raw, _ := BearerToken(token(t, map[string]string{"sub": "repo:acme/web"}))
	if s, err := p.Subject(t.Context(), raw); !errors.Is(err, ErrToken) {
		t.Errorf("as a subject token it gives %+v and the error %v, want ErrToken", s, err)
	}
	if s, err := p.Assertion(t.Context(), raw); !errors.Is(err, ErrToken) {
		t.Errorf("as an assertion it gives %+v and the error %v, want ErrToken", s, err)
	}
}

func TestCachedTokensOfWorkloadsAreLimitedByTheSizeOfTheirClaims(t *testing.T) {
	p := newPlatform(t)
	const room = 16 << 10
	p.jwts = lru.New[[32]byte, *verifiedJWT](lru.Limits{Entries: maxCachedJWTs, Bytes: room})
	for i := range 20 {
		p.mustJob(fmt.Sprint("repo:acme/web:", i), map[string]string{"ref": strings.Repeat("x", maxAttributeBytes)})
	}
	if cached := p.jwts.Len(); cached == 0 || cached*maxAttributeBytes > room {
		t.Errorf("%d tokens with a claim of 1 KiB are cached in 16 KiB", cached)
	}
}

func BenchmarkReadWorkload(b *testing.B) {
	provider := &raftfsm.IdentityProvider{Name: "gh"}
	job := &issuer.Token{Subject: "repo:acme/web:ref:refs/heads/main", Claims: map[string]jsontext.Value{}}
	for _, name := range workloadclaim.OfPlatforms()[:12] {
		job.Claims[name] = jsontext.Value(`"acme/a-usual-value"`)
	}
	for b.Loop() {
		readWorkload(provider, job)
	}
}
