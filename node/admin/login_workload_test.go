package admin

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	platformIssuer = "https://ci.example"
	platformPath   = "/v1/identityproviders/gh"
	mainEntry      = "workload:repository_id=74&ref=refs/heads/main"
	// roleJob is the key in bench.tokens of the admin token from the last trade.
	roleJob wire.Role = "job"
)

// trustingPlatform takes a token for a list of claims, which override those of a job on the main branch of repository 74. The tests of
// node/server verify real tokens.
type trustingPlatform struct{}

func (trustingPlatform) AdminWorkload(_ context.Context, token string) (*person.Workload, string, error) {
	claims := map[string]string{"repository_id": "74", "ref": "refs/heads/main"}
	changes, err := raftfsm.ParseWorkloadEntry(raftfsm.AdminWorkload + token)
	maps.Copy(claims, changes)
	return person.NewWorkload("gh#repo:acme/config", claims, nil), platformIssuer, err
}

func platformSpec(admins string) string {
	return `{"issuer":"` + platformIssuer + `","admins":{` + admins + `}}`
}

func newPlatformBench(t *testing.T, admins string) *bench {
	b := newBench(t)
	b.wants(b.put(platformPath, platformSpec(admins)), http.StatusCreated, "")
	return b
}

func (b *bench) trade(claims string) answer {
	b.t.Helper()
	got := b.do("", http.MethodPost, wire.PathLogin, "", "Authorization", "Bearer "+claims)
	var issued wire.IssuedAdminToken
	if got.StatusCode == http.StatusCreated && json.Unmarshal([]byte(got.body), &issued) == nil {
		b.tokens[roleJob] = issued.Text
	}
	return got
}

func TestWorkloadEntriesAreValidated(t *testing.T) {
	b := newBench(t)
	for admins, says := range map[string]string{
		`"viewer":["workload:"]`:                                        "is not a list of claims",
		`"viewer":["workload:repository_id=74&ref="]`:                   "is not a list of claims",
		`"viewer":["workload:repository_id=74&repository_id=75"]`:       "twice",
		`"viewer":["workload:repository=acme/config"]`:                  "add repository_id",
		`"viewer":["workload:repository_id=74&branch=main"]`:            "which the gateway does not keep",
		`"viewer":["workload:repository_id=74&ref=refs/heads/*"]`:       "compared exactly",
		`"auditor":["workload:repository_id=74"]`:                       "add ref and protect",
		`"owner":["workload:sub=system:serviceaccount:a:b","user:ann"]`: "at which users sign in",
	} {
		b.wants(b.put(platformPath, platformSpec(admins)), http.StatusUnprocessableEntity, says)
	}
	strict := func(entry string) answer {
		return b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges,
			changeBody(`"strict":true,`, document(platformPath, platformSpec(`"security":["`+entry+`"]`))))
	}
	b.wants(b.put(platformPath, platformSpec(`"owner":["workload:project_id=74&ref=main"]`)), http.StatusUnprocessableEntity, "matches a tag")
	b.wants(strict("workload:project_id=74&ref=main&ref_type=branch"), http.StatusOK, "")
	withAttribute := `{"issuer":"https://ci.example","claims":{"attributes":["tier"]},"admins":{"viewer":["workload:sub=a&tier=1"]}}`
	b.wants(b.put(platformPath, withAttribute), http.StatusOK, "")
}

func TestEntryThatNoJobOfItsPlatformMatchesIsRefused(t *testing.T) {
	b := newPlatformBench(t, `"viewer":["workload:repository_id=74"]`)
	for entry, says := range map[string]string{
		"repository_id=acme/web&ref=refs/heads/main":        "write the numeric id",
		"project_id=acme/web&ref_protected=true":            "write the numeric id",
		"repository_id=74&ref=main&ref_type=branch":         "write ref=refs/heads/main",
		"project_id=74&ref=refs/heads/main&ref_type=branch": "never matches at GitLab: write ref=main",
	} {
		b.wants(b.put(platformPath, platformSpec(`"security":["workload:`+entry+`"]`)), http.StatusUnprocessableEntity, says)
	}
}

func TestEntryForJobsRestsOnNeitherAnEnvironmentNorASubject(t *testing.T) {
	b := newPlatformBench(t, `"viewer":["workload:repository_id=74"]`)
	for entry, says := range map[string]string{
		"repository_id=74&environment=prod":                       "add ref",
		"repository_id=74&environment=prod&ref_protected=true":    "add ref",
		"repository_id=74&sub=repo:acme/config:environment:prod":  "add ref",
		"repository_id=74&sub=environment:prod":                   "add ref",
		"project_id=74&environment=prod&ref_protected=false":      "ref_protected=true",
		"sub=repo:acme/config:ref:refs/heads/main":                "add repository_id",
		"sub=project_path:acme/config:ref_type:branch:ref:main":   "project_id (GitLab)",
		"repository_id=74&environment=prod&ref=refs/heads/deploy": "",
		"project_id=74&environment=prod&ref_protected=true":       "",
		"sub=system:serviceaccount:ci:apply":                      "",
	} {
		status := http.StatusUnprocessableEntity
		if says == "" {
			status = http.StatusOK
		}
		b.wants(b.put(platformPath, platformSpec(`"operator":["workload:`+entry+`"]`)), status, says)
	}
}

func TestWorkloadGetsTheHighestRoleThatMatches(t *testing.T) {
	b := newPlatformBench(t, `"security":["`+mainEntry+`"],"operator":["workload:repository_id=74&ref=refs/heads/draft&environment=prod"],`+
		`"viewer":["workload:repository_id=74"]`)
	for claims, role := range map[string]string{
		"event_name=push":                       "security",
		"event_name=issue_comment":              "viewer",
		"event_name=workflow_run":               "viewer",
		"run_id=1":                              "security",
		"ref=refs/heads/main2":                  "viewer",
		"ref=refs/heads/draft&environment=prod": "operator",
		"ref=refs/heads/draft&environment=prod&event_name=pull_request_target": "viewer",
	} {
		b.wants(b.trade(claims), http.StatusCreated, `"role":"`+role+`"`)
	}
	b.wants(b.trade("repository_id=741"), http.StatusUnauthorized, "ref=refs/heads/main, repository_id=741")
	b.wants(b.do("", http.MethodPost, wire.PathLogin, ""), http.StatusUnauthorized, "or a workload's token")
}

func TestEntryForABranchAdmitsAStrangersEventOnlyByName(t *testing.T) {
	b := newPlatformBench(t, `"viewer":["`+mainEntry+`"],"operator":["`+mainEntry+`&event_name=pull_request_target",`+
		`"workload:repository_id=74&ref=refs/pull/2/merge"]`)
	b.wants(b.trade("event_name=issue_comment"), http.StatusUnauthorized, "must also name this event_name")
	b.wants(b.trade("event_name=pull_request&ref=refs/pull/2/merge"), http.StatusUnauthorized, "must also name this event_name")
	b.wants(b.trade("event_name=pull_request_target"), http.StatusCreated, `"role":"operator"`)
}

func TestWorkloadEntriesDoNotEnableBrowserSignIn(t *testing.T) {
	b := newPlatformBench(t, `"security":["`+mainEntry+`"]`)
	b.wants(b.put("/v1/clusters/default", `{"publicURL":"https://gateway.example"}`), http.StatusCreated, "")
	b.wants(b.do("", http.MethodGet, wire.PathLogin+"?challenge="+strings.Repeat("c", 43), ""), http.StatusConflict, "cannot sign in")
}

func TestWorkloadsAdminTokenFollowsItsEntry(t *testing.T) {
	const admins = `"security":["` + mainEntry + `"]`
	put := func(spec string) func(*bench) {
		return func(b *bench) { b.wants(b.put(platformPath, spec), http.StatusOK, "") }
	}
	remove := func(b *bench) { b.apply(&raftfsm.DeleteIdentityProvider{Name: "gh", Time: b.now.UnixMilli()}) }
	for name, test := range map[string]struct {
		meanwhile func(*bench)
		status    int
		says      string
	}{
		"the entry is raised":  {put(platformSpec(`"owner":["` + mainEntry + `"]`)), http.StatusOK, `"role":"security"`},
		"the entry is lowered": {put(platformSpec(`"viewer":["` + mainEntry + `"]`)), http.StatusOK, `"role":"viewer"`},
		"the entry is removed": {put(platformSpec(`"viewer":["workload:repository_id=75"]`)), http.StatusUnauthorized, "has no admin role"},
		"the issuer changes": {
			put(strings.Replace(platformSpec(admins), "ci.example", "other.example", 1)), http.StatusUnauthorized, "another issuer",
		},
		"the provider is deleted": {remove, http.StatusUnauthorized, "was deleted"},
		"the provider is created again": {func(b *bench) {
			remove(b)
			b.wants(b.put(platformPath, platformSpec(admins)), http.StatusCreated, "")
		}, http.StatusUnauthorized, "was deleted"},
		"14 minutes pass": {func(b *bench) { b.now = b.now.Add(14 * time.Minute) }, http.StatusOK, `"workload":"gh#repo:acme/config"`},
		"15 minutes pass": {func(b *bench) { b.now = b.now.Add(15 * time.Minute) }, http.StatusUnauthorized, "trade its own token again"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newPlatformBench(t, admins)
			b.wants(b.trade("run_id=1"), http.StatusCreated, "")
			test.meanwhile(b)
			b.wants(b.do(roleJob, http.MethodGet, "/v1/self", ""), test.status, test.says)
		})
	}
}

func TestWorkloadCannotIssueLastingTokens(t *testing.T) {
	b := newPlatformBench(t, `"owner":["`+mainEntry+`"]`)
	b.wants(b.trade("run_id=1"), http.StatusCreated, `"role":"owner"`)
	for _, path := range []string{"/v1/admin-tokens", "/v1/join-tokens", "/v1/tokens", "/v1/tokens/gt-1/rotate", wire.PathRestore} {
		b.wants(b.do(roleJob, http.MethodPost, path, "{}"), http.StatusForbidden, "would outlast its job")
	}
}

func TestWorkloadBelowOwnerCannotWidenItsOwnEntry(t *testing.T) {
	const admins = `"security":["` + mainEntry + `"]`
	b := newPlatformBench(t, admins)
	b.wants(b.trade("run_id=1"), http.StatusCreated, "")
	apply := func(path, spec string) answer {
		return b.do(roleJob, http.MethodPost, wire.PathChanges, changeBody("", document(path, spec)))
	}
	b.wants(apply(platformPath, platformSpec(admins)), http.StatusOK, "unchanged")
	b.wants(apply(platformPath, platformSpec(`"owner":["`+mainEntry+`"]`)), http.StatusForbidden, "only owners")
	b.wants(apply("/v1/clusters/default", `{"publicURL":"https://other.example"}`), http.StatusForbidden, "only owners")
}

func TestWorkloadCannotBringBackARevokedKeyByCommand(t *testing.T) {
	b := newPlatformBench(t, `"security":["`+mainEntry+`"]`)
	file := vendorFile(`"credential":{"grant":"static","header":{"name":"X-Key","value":"leaked"}}`)
	b.runPipeline(file)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"credential","id":"vendor:gateway"}`), http.StatusCreated, "")
	b.wants(b.trade("run_id=1"), http.StatusCreated, "")
	got := b.do(roleJob, http.MethodPost, wire.PathChanges, changeBody("", file), wire.HeaderByHand, "true")
	b.wants(got, http.StatusForbidden, "was revoked")
}

func TestExpiredTokensOfWorkloadsVanishButTheHistoryNamesThem(t *testing.T) {
	b := newPlatformBench(t, `"security":["`+mainEntry+`"]`)
	b.wants(b.trade("run_id=1"), http.StatusCreated, "")
	b.change(roleJob, wire.PathChanges, changeBody("", document("/v1/agents/Reports", "{}")))
	purgeAndCount := func() (listed, stored int) {
		listed = strings.Count(b.do(wire.RoleOwner, http.MethodGet, "/v1/admin-tokens", "").body, `"workload"`)
		b.apply(&raftfsm.Purge{Time: b.now.UnixMilli()})
		for token := range b.store.Read().AdminTokens() {
			if token.Workload != "" {
				stored++
			}
		}
		return listed, stored
	}
	if listed, stored := purgeAndCount(); listed != 1 || stored != 1 {
		t.Errorf("a valid token is listed %d times and stored %d times, want once each", listed, stored)
	}
	b.now = b.now.Add(16 * time.Minute)
	if listed, stored := purgeAndCount(); listed != 0 || stored != 0 {
		t.Errorf("an expired token is listed %d times and stored %d times, want neither", listed, stored)
	}
	var history wire.List[wire.Revision]
	b.read(wire.PathRevisions, &history)
	if last := history.Items[0]; last.Author != "workload gh#repo:acme/config" || !last.ByServiceToken || last.ByHand {
		t.Errorf("the last revision is %+v, want one from the files of the workload's pipeline", last)
	}
}

func TestSignOutOfAWorkloadIsPurgedWithItsToken(t *testing.T) {
	b := newPlatformBench(t, `"security":["`+mainEntry+`"]`)
	for id, isSignOut := range map[string]bool{"rv-routine": true, "rv-distrust": false} {
		b.wants(b.trade("run_id=1"), http.StatusCreated, "")
		var self wire.Self
		if err := json.Unmarshal([]byte(b.do(roleJob, http.MethodGet, "/v1/self", "").body), &self); err != nil {
			t.Fatal(err)
		}
		revocation := raftfsm.Revocation{ID: id, Kind: raftfsm.RevokeToken, Subject: self.Token, SignOut: isSignOut}
		b.apply(&raftfsm.Revoke{Time: b.now.UnixMilli(), Revocation: revocation})
	}
	b.apply(&raftfsm.Purge{Time: b.now.UnixMilli()})
	if _, isKept := b.store.Read().Revocation("rv-routine"); !isKept {
		t.Error("the sign-out was purged while its token is valid")
	}
	b.apply(&raftfsm.Purge{Time: b.now.Add(16 * time.Minute).UnixMilli()})
	_, hasSignOut := b.store.Read().Revocation("rv-routine")
	_, hasRevocation := b.store.Read().Revocation("rv-distrust")
	if hasSignOut || !hasRevocation {
		t.Errorf("the sign-out is kept: %t, and the revocation: %t; want only the revocation", hasSignOut, hasRevocation)
	}
}

func TestBranchesCannotUseUpTheTradesOfTheMainBranch(t *testing.T) {
	b := newPlatformBench(t, `"security":["`+mainEntry+`"],"viewer":["workload:repository_id=74"]`)
	for range 100 {
		b.wants(b.trade("ref=refs/heads/draft"), http.StatusCreated, "")
	}
	b.wants(b.trade("ref=refs/heads/invented"), http.StatusTooManyRequests, "too often")
	b.wants(b.trade("ref=refs/heads/main"), http.StatusCreated, "")
	b.now = b.now.Add(time.Second)
	b.wants(b.trade("ref=refs/heads/draft"), http.StatusCreated, "")
}

func TestWorkloadEntriesWaitForTheUpgrade(t *testing.T) {
	b := newBenchAt(t, raftfsm.FeatureWorkloadAdmins.Level()-1)
	b.wants(b.put(platformPath, platformSpec(`"security":["`+mainEntry+`"]`)), http.StatusConflict, "upgrade")
}
