package server

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	jobSubject    = "repo:acme/config:ref:refs/heads/main"
	adminAudience = publicAddress + "/v1"
)

// jobToken returns the token of a GitHub Actions job for the admin API, with changes to its claims.
func (c *company) jobToken(changes map[string]any) string {
	claims := map[string]any{
		"aud": adminAudience, "azp": nil, "repository": "acme/config", "repository_id": "74", "ref": "refs/heads/main",
		"event_name": "push", "workflow_ref": "acme/config/.github/workflows/ci.yml@refs/heads/main",
	}
	maps.Copy(claims, changes)
	return c.Sign("JWT", c.claims(jobSubject, claims))
}

func (f *fixture) trade(token string) adminResponse {
	return f.admin(http.MethodPost, wire.PathLogin, "", "Authorization", "Bearer "+token)
}

func TestJobAdministersThroughAnEdgeWithItsOwnToken(t *testing.T) {
	leader, edge := launchWithEdge(t)
	platform := newCompany(t)
	edge.assertAdmin(edge.trade(platform.jobToken(nil)), http.StatusUnauthorized, "spec.publicURL of the Cluster is not set")
	c := newCallers(t, leader, edge)
	audiences := `,"audiences":["` + adminAudience + `"]`
	const customSubject = "environment:prod:repo:acme/config"
	c.provider("gh", platform, audiences+`,"admins":{"security":["workload:repository_id=74&ref=refs/heads/main","workload:sub=ann",`+
		`"workload:sub=`+customSubject+`"]}`)
	c.apply("Agent", "agents/CI", `{"roles":["r"],"clients":["gh#`+jobSubject+`"]}`)

	var issued wire.IssuedAdminToken
	traded := edge.assertAdmin(edge.trade(platform.jobToken(nil)), http.StatusCreated, `"role":"security"`)
	assertSucceeds(t, json.Unmarshal([]byte(traded.body), &issued))
	asJob := []string{"Authorization", "Bearer " + issued.Text}
	edge.assertAdmin(edge.admin(http.MethodGet, "/v1/self", "", asJob...), http.StatusOK, `"repository_id":"74"`)
	edge.assertAdmin(edge.put("agents/Reports", "{}", asJob...), http.StatusCreated, "")
	assertRecorded := func(what string, matches func(audit.Record) bool) {
		t.Helper()
		isRecorded := slices.ContainsFunc(leader.records(audit.Filter{}), func(r audit.Record) bool {
			return r.By == "workload gh#"+jobSubject && r.Workload == "gh#"+jobSubject && r.Claims["repository"] == "acme/config" && matches(r)
		})
		assertThat(t, "a record of "+what+" that names the workload", isRecorded)
	}
	assertRecorded("the change", func(r audit.Record) bool { return r.Subject == "agent/Reports" && r.Token == issued.ID })

	c.assertAllowed("notes", platform.jobToken(map[string]any{"aud": publicAddress}))
	c.assertTokenRefused("notes", platform.jobToken(nil), "its audience is the admin API")

	for _, test := range []struct{ token, says string }{
		{platform.jobToken(map[string]any{"aud": publicAddress}), "the admin API needs exactly"},
		{platform.jobToken(map[string]any{"aud": []string{adminAudience, publicAddress}}), "the admin API needs exactly"},
		{platform.jobToken(map[string]any{"aud": "https://other.example/v1"}), "the admin API needs exactly"},
		{platform.jobToken(map[string]any{"exp": time.Now().Add(-time.Second).Unix()}), "has expired"},
		{platform.jobToken(map[string]any{"ref": "refs/heads/draft"}), "ref=refs/heads/draft"},
		{platform.jobToken(map[string]any{"event_name": "pull_request_target"}), "must also name this event_name"},
		{platform.jobToken(map[string]any{"sub": customSubject, "repository_id": "75"}), "with the repository's id"},
		{c.company.jobToken(nil), "identity provider corp matches"},
		{c.company.jobToken(map[string]any{"iss": platform.Issuer()}), "signature is wrong"},
		{platform.access("ann", map[string]any{"aud": adminAudience}), "it is a person's"},
		{issued.Text, "the token is not valid"},
	} {
		edge.assertAdmin(edge.trade(test.token), http.StatusUnauthorized, test.says)
	}
	for _, reason := range []string{"has no admin role", "the admin API needs exactly"} {
		assertRecorded("a refusal", func(r audit.Record) bool {
			return r.Decision == auditrecord.Denied && strings.Contains(r.Reason, reason)
		})
	}

	assertThat(t, "no purge to be due for a valid token", !hasShortLivedRecords(leader.cluster.Read(), time.Now()))
	assertThat(t, "a purge to be due once it has expired", hasShortLivedRecords(leader.cluster.Read(), issued.Expires.Add(time.Second)))

	var brief wire.IssuedAdminToken
	assertSucceeds(t, json.Unmarshal([]byte(edge.trade(platform.jobToken(nil)).body), &brief))
	asCommand := []string{"Authorization", "Bearer " + brief.Text}
	edge.catchUpWith(leader)
	edge.assertAdmin(edge.admin(http.MethodDelete, "/v1/self", "", asCommand...), http.StatusNoContent, "")
	edge.catchUpWith(leader)
	edge.assertAdmin(edge.admin(http.MethodGet, "/v1/self", "", asCommand...), http.StatusUnauthorized, "")
	edge.assertAdmin(edge.admin(http.MethodGet, "/v1/self", "", asJob...), http.StatusOK, "")

	c.provider("gh", platform, audiences)
	edge.catchUpWith(leader)
	edge.assertAdmin(edge.admin(http.MethodGet, "/v1/self", "", asJob...), http.StatusUnauthorized, "has no admin role")
}

func TestConsoleAppointsAndListsWorkloads(t *testing.T) {
	t.Parallel()
	_, p, o := newWiki(t)
	p.apply("IdentityProvider", "identityproviders/gh", `{"issuer":"`+newCompany(t).Issuer()+`","claims":{"agent":"sub"}}`)
	preview := o.openSection("section=admins&name=gh", "For CI jobs")("admins.security=workload:repository_id=74%26ref=refs/heads/main")
	o.assertPage(o.applyProposal(preview), http.StatusOK, "")
	for _, says := range []string{"workloads with ", "repository_id=74&amp;ref=refs/heads/main", "Appoint administrators"} {
		o.assertPage(o.open(o.base+"providers/show?name=gh"), http.StatusOK, says)
	}
}
