package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const vendorPath = "/v1/upstreams/vendor"

// specAt returns a spec with these fields, and with a URL if the path is vendorPath.
func specAt(path, fields string) string {
	if path == vendorPath {
		fields = strings.TrimSuffix(`"url":"https://vendor.example",`+fields, ",")
	}
	return "{" + fields + "}"
}

func vendorFile(fields string) string { return document(vendorPath, specAt(vendorPath, fields)) }

func (b *bench) wantsPipelineToStop(lifted string, files ...string) {
	b.t.Helper()
	body := changeBody(strictPrune, pipelineFiles(files...)...)
	says := "lifts a restriction (" + lifted + ")"
	b.wants(b.do(wire.RoleViewer, http.MethodPost, wire.PathChanges+"?dryRun=true", body), http.StatusOK, says)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusUnprocessableEntity, says)
}

func TestStrictPruneDeletesAServerThatWasEditedByHand(t *testing.T) {
	b := newBench(t)
	for _, fields := range []string{`"timeout":"90s"`, `"pin":true`} {
		b.runPipeline(vendorFile(""))
		b.editByHand(vendorPath, specAt(vendorPath, fields))
		if got := b.runPipeline()["upstream/vendor"]; got.Outcome != wire.Deleted || len(got.Notes) == 0 {
			t.Errorf("got %+v after setting %s, want the server deleted with a note", got, fields)
		}
	}
}

func TestStrictStopsForARenameThatDropsARestrictionByHand(t *testing.T) {
	b := newBench(t)
	renamed := func(fields string) string { return document("/v1/upstreams/renamed", specAt(vendorPath, fields)) }
	b.runPipeline(vendorFile(""))
	b.editByHand(vendorPath, specAt(vendorPath, `"pin":true`))
	b.wantsPipelineToStop("spec.pin", renamed(""))
	b.runPipeline(renamed(`"pin":true`))
}

func TestStrictStopsOnlyForWhatWasRestrictedByHand(t *testing.T) {
	const (
		role, barred, agent = "/v1/roles/r", "/v1/roles/barred", "/v1/agents/B"
		timeout, member     = `"timeout":"90s"`, `"agents":["A"]`
	)
	for name, c := range map[string]struct{ path, file, byHand, nextFile, lifted string }{
		"timeout":           {vendorPath, ``, timeout, ``, ""},
		"pin":               {vendorPath, ``, `"pin":true`, ``, "spec.pin"},
		"removed pin":       {vendorPath, `"pin":true`, ``, `"pin":true`, ""},
		"copied pin":        {vendorPath, ``, `"pin":true,` + timeout, `"pin":true`, ""},
		"the files' pin":    {vendorPath, `"pin":true`, `"pin":true,` + timeout, ``, ""},
		"record":            {vendorPath, ``, `"record":"calls"`, `"record":"failures"`, "spec.record"},
		"shorter record":    {vendorPath, ``, `"record":"calls"`, `"record":"calls","recordUntil":"2099-01-01T00:00:00Z"`, "spec.record"},
		"wider record":      {vendorPath, ``, `"record":"failures"`, `"record":"calls"`, ""},
		"userData":          {vendorPath, ``, `"userData":true`, ``, "spec.userData"},
		"actAsUser":         {vendorPath, ``, `"actAsUser":true`, ``, "spec.actAsUser"},
		"onStale":           {vendorPath, ``, `"onStale":"refuse"`, ``, "spec.onStale"},
		"regions":           {vendorPath, ``, `"regions":["eu"]`, ``, "spec.regions"},
		"lower limit":       {vendorPath, `"limits":{"atOnce":9}`, `"limits":{"atOnce":1}`, `"limits":{"atOnce":9}`, "spec.limits.atOnce"},
		"higher limit":      {vendorPath, `"limits":{"atOnce":1}`, `"limits":{"atOnce":9}`, `"limits":{"atOnce":1}`, ""},
		"tool's limit":      {vendorPath, ``, `"toolLimits":{"pay":{"perDay":1}}`, ``, "spec.toolLimits.pay.perDay"},
		"agent's limit":     {agent, ``, `"limits":{"perDay":5}`, ``, "spec.limits.perDay"},
		"protected role":    {role, ``, `"protected":true`, ``, "spec.protected"},
		"unprotected role":  {role, `"protected":true`, ``, `"protected":true`, ""},
		"removed member":    {role, member, ``, member, "adds the member A"},
		"added member":      {role, ``, member, ``, ""},
		"the files' member": {role, ``, `"agents":["interactive"]`, member, ""},
		"barred member":     {barred, ``, member, ``, "removes the member A"},
		"removed role":      {agent, `"roles":["git"]`, ``, `"roles":["git"]`, "adds the role git"},
		"added role":        {agent, ``, `"roles":["git"]`, ``, ""},
		"barred role":       {agent, ``, `"roles":["barred"]`, ``, "removes the role barred"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			files := func(fields string) []string {
				return append(denialOfBarredRole(), document(c.path, specAt(c.path, fields)))
			}
			b.runPipeline(files(c.file)...)
			b.editByHand(c.path, specAt(c.path, c.byHand))
			if c.lifted != "" {
				b.wantsPipelineToStop(c.lifted, files(c.nextFile)...)
				return
			}
			body := changeBody(strictPrune, pipelineFiles(files(c.nextFile)...)...)
			b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusOK, "overwrites the edit")
		})
	}
}

func denialOfBarredRole() []string {
	return []string{
		document("/v1/agents/C", `{"roles":["barred"]}`), document("/v1/policies/x", `{"deny":[{"roles":["barred"],"tools":["u/*"]}]}`),
	}
}

func TestStrictPruneStopsForARoleThatBarsAMemberByHand(t *testing.T) {
	b := newBench(t)
	b.runPipeline(denialOfBarredRole()...)
	b.editByHand("/v1/roles/barred", `{"agents":["A"]}`)
	b.wantsPipelineToStop("removes the member A", denialOfBarredRole()...)
}

func TestStrictStopsForALabelThatAForbidNames(t *testing.T) {
	b := newBench(t)
	labelled := strings.Replace(vendorFile(""), `"vendor"`, `"vendor","labels":{"risk":"high","owner":"ann"}`, 1)
	b.wants(b.do(wire.RoleOwner, http.MethodPut, vendorPath, labelled, wire.HeaderByHand, "true"), http.StatusCreated, "")
	forbid := document("/v1/policies/x", `{"cedar":"forbid (principal, action, resource in Label::\"risk=high\");"}`)
	b.wantsPipelineToStop("metadata.labels.risk", vendorFile(""), forbid)
}

func TestRestrictionByHandOutlastsLaterEditsUntilTheFilesAdoptIt(t *testing.T) {
	const pinned = `"pin":true,"timeout":"90s"`
	for _, level := range []uint16{raftfsm.FeatureEditsByHand.Level(), raftfsm.Level} {
		b := newBenchAt(t, level)
		b.runPipeline(vendorFile(""))
		b.editByHand(vendorPath, specAt(vendorPath, `"pin":true`))
		b.editByHand(vendorPath, specAt(vendorPath, pinned))
		b.wantsPipelineToStop("spec.pin", vendorFile(""))

		b.runPipeline(vendorFile(pinned))
		b.editByHand(vendorPath, specAt(vendorPath, `"pin":true`))
		if level == raftfsm.Level {
			b.runPipeline(vendorFile(""))
		} else { // the history does not show the adoption
			b.wantsPipelineToStop("spec.pin", vendorFile(""))
		}
	}
}

func TestRestrictionOfUnknownOriginCountsAsMadeByHand(t *testing.T) {
	b := newBenchAt(t, raftfsm.FeatureEditsByHand.Level())
	b.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "vendor", URL: "https://vendor.example", Grant: "none", Pin: true}})
	b.editByHand(vendorPath, specAt(vendorPath, `"pin":true,"timeout":"90s"`))
	b.wantsPipelineToStop("spec.pin", vendorFile(""))
	b.runPipeline(vendorFile(`"pin":true`))
}

func TestStrictStopsForWhatWasRestrictedByHandInAnAgent(t *testing.T) {
	const path = "/v1/agents/Chat"
	for _, test := range []struct{ inFiles, byHand, lifted string }{
		{`{"clients":["spiffe://corp/bot"]}`, `{}`, "adds the client spiffe://corp/bot"},
		{`{}`, `{"clients":["app"]}`, "removes the client app"},
		{`{"selfService":"30d"}`, `{}`, "spec.selfService"},
	} {
		b := newBench(t)
		b.runPipeline(document(path, test.inFiles))
		b.editByHand(path, test.byHand)
		b.wantsPipelineToStop(test.lifted, document(path, test.inFiles))
	}
}

func (b *bench) wantsStrictRefusal(text string, files ...string) {
	b.t.Helper()
	got := b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(strictPrune, pipelineFiles(files...)...))
	b.wants(got, http.StatusUnprocessableEntity, text)
}

func TestStrictStopsForTheReturnOfAnAgentThatNeedsNoToken(t *testing.T) {
	b := newBench(t)
	scripts := document("/v1/agents/Scripts", `{"selfService":"30d"}`)
	b.runPipeline(scripts)
	b.editByHand("/v1/agents/Scripts", "")
	b.wantsStrictRefusal("this brings it back", scripts)
}

func TestStrictStopsForTheReleaseOfARevokedAgentsClient(t *testing.T) {
	b := newBench(t)
	b.runPipeline(document("/v1/agents/Chat", `{"clients":["app"]}`))
	b.revokeDirectly(raftfsm.RevokeAgent, "Chat")
	b.wantsStrictRefusal("this unblocks app", document("/v1/agents/Chat", `{}`))
}

func TestStrictStopsForARenameThatEscapesASparedRestriction(t *testing.T) {
	bot := document("/v1/agents/Bot", `{}`)
	for oldName, renamed := range map[string][]string{
		"vendor": {bot, document("/v1/upstreams/renamed", specAt(vendorPath, ""))},
		"Bot":    {document("/v1/agents/Renamed", `{}`), vendorFile("")},
	} {
		b := newBench(t)
		b.runPipeline(bot, vendorFile(""))
		b.editByHand("/v1/policies/off", `{"deny":[{"agents":["Bot"],"tools":["vendor/delete"]}]}`)
		b.wantsStrictRefusal(oldName, renamed...)
		b.runPipeline() // a plain deletion leaves no calls to restrict
	}
}

func TestPipelineCannotBringBackARevokedKey(t *testing.T) {
	b := newBench(t)
	keyed := func(key string) string {
		return `"credential":{"grant":"static","header":{"name":"X-Key","value":"` + key + `"}}`
	}
	revoke := func() {
		b.wants(b.do(wire.RoleOperator, http.MethodPost, wire.PathRevocations, `{"kind":"credential","id":"vendor:gateway"}`), 201, "")
	}
	b.runPipeline(vendorFile(keyed("leaked")))
	revoke()
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", vendorFile(keyed("leaked")))), 403, "was revoked")
	b.runPipeline(vendorFile(keyed("new")))
	revoke()
	b.editByHand(vendorPath, specAt(vendorPath, keyed("new")))
	b.runPipeline(vendorFile(keyed("new")))
}

func TestStrictStopsForProtectionsOfTheCluster(t *testing.T) {
	const path = "/v1/clusters/default"
	settings := func(fields string) string { return `{"publicURL":"https://gateway.example"` + fields + `}` }
	for _, c := range []struct{ file, byHand, says string }{
		{``, `,"protectedLabels":["risk"]`, "lifts a restriction (spec.protectedLabels: risk)"},
		{`,"protectedLabels":["risk"]`, `,"protectedLabels":["*"]`, "lifts a restriction (spec.protectedLabels: *)"},
		{`,"protectedLabels":["*"]`, `,"protectedLabels":["risk"]`, ""},
		{`,"protectedUsers":false`, `,"protectedUsers":true`, "lifts a restriction (spec.protectedUsers)"},
		{`,"protectedUsers":false`, ``, "lifts a restriction (spec.protectedUsers)"},
		{``, `,"protectedUsers":true`, ""}, // the default protects them too
	} {
		b := newBench(t)
		pipeline := changeBody(strictPrune, document(path, settings(c.file)))
		b.change(wire.RoleOwner, wire.PathChanges, pipeline)
		b.editByHand(path, settings(c.byHand))
		want := http.StatusUnprocessableEntity
		if c.says == "" {
			want = http.StatusOK
		}
		b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, pipeline), want, c.says)
	}
}

func TestStrictStopsForAMembershipThatReturnsThroughTheOtherResource(t *testing.T) {
	const role, agent = "/v1/roles/r", "/v1/agents/B"
	inRole := []string{document(role, `{"agents":["B"]}`), document(agent, `{}`)}
	inAgent := []string{document(role, `{}`), document(agent, `{"roles":["r"]}`)}
	for path, files := range map[string][2][]string{role: {inRole, inAgent}, agent: {inAgent, inRole}} {
		b := newBench(t)
		b.runPipeline(files[0]...)
		b.runPipeline(files[1]...) // the files may move a membership of their own
		b.runPipeline(files[0]...)
		b.editByHand(path, `{}`)
		got := b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(strictPrune, pipelineFiles(files[1]...)...))
		b.wants(got, http.StatusUnprocessableEntity, "gives agent B the role r again")
		b.runPipeline(document(role, `{"agents":["A"]}`), document(agent, `{"roles":["git"]}`))
	}
}

func TestStrictStopsForAMembershipOfARoleThatWasDeletedByHand(t *testing.T) {
	b := newBench(t)
	b.runPipeline(document("/v1/roles/r", `{"agents":["B"]}`), document("/v1/agents/B", `{}`))
	b.editByHand("/v1/roles/r", "")
	body := changeBody(strictPrune, pipelineFiles(document("/v1/agents/B", `{"roles":["r"]}`))...)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusUnprocessableEntity, "gives agent B the role r again")
}

func TestStrictStopsForAnAgentsLabelThatAForbidReads(t *testing.T) {
	b := newBench(t)
	plain := document("/v1/agents/B", `{}`)
	forbid := document("/v1/policies/x", `{"cedar":"forbid (principal is Agent, action, resource) when { principal.hasTag(\"tier\") };"}`)
	b.runPipeline(plain, forbid)
	labelled := strings.Replace(plain, `"B"`, `"B","labels":{"tier":"low","owner":"ann"}`, 1)
	b.wants(b.do(wire.RoleOwner, http.MethodPut, "/v1/agents/B", labelled, wire.HeaderByHand, "true"), http.StatusOK, "")
	b.wantsPipelineToStop("metadata.labels.tier", plain, forbid)
}
