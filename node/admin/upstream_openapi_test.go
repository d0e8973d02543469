package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	billingPath = "/v1/upstreams/billing"
	billingKey  = `,"credential":{"grant":"static","header":{"name":"X-Key","value":"key-of-billing"}}`
	storedKey   = `,"credential":{"grant":"static","header":{"name":"X-Key","value":{"set":true}}}`

	billingDescription = `openapi: 3.0.3
info: {title: Billing, version: "1"}
paths:
  /invoices:
    get: {operationId: listInvoices, summary: "Lists\u200b invoices", responses: {"200": {description: only in the original}}}
  /customers:
    get: {operationId: listCustomers}
`
	uploadOperation = `  /scans:
    post: {operationId: uploadScan, requestBody: {required: true, content: {multipart/form-data: {}}}}
`
)

func apiSpec(url, description, more string) string {
	quoted, _ := json.Marshal(description)
	return fmt.Sprintf(`{"url":%q,"openapi":{"document":%s}%s}`, url, quoted, more)
}

func billingSpec(description, more string) string {
	return apiSpec("https://billing.example/api", description, more)
}

func (b *bench) storedExtract() string {
	u, _ := b.store.Read().Upstream("billing")
	return u.OpenAPI.Extract
}

func TestNodeStoresOnlyTheExtractOfADescription(t *testing.T) {
	b := newBench(t)
	b.wants(b.put(billingPath, billingSpec(billingDescription+uploadOperation, billingKey)), http.StatusCreated, "uploadScan")
	extract := b.storedExtract()
	if !strings.Contains(extract, "listInvoices") || strings.Contains(extract, "only in the original") {
		t.Errorf("the stored description is %s, want an extract", extract)
	}
	for name, description := range map[string]string{"the same file": billingDescription + uploadOperation, "the extract": extract} {
		if got := b.put(billingPath, billingSpec(description, storedKey)); !strings.Contains(got.body, `"outcome":"unchanged"`) {
			t.Errorf("applying %s again returned %s, want no change", name, got.body)
		}
	}
	// Neither the note about tools nor an invisible character in the description's prose stops a strict change.
	renamed := billingSpec(strings.ReplaceAll(billingDescription, ": list", ": find"), storedKey)
	b.wants(b.writeStrictly("Upstream", "billing", renamed), http.StatusOK, "adds 2 tools: findCustomers, findInvoices")
}

func TestNewRESTAPIShowsTheAddressOfOneTool(t *testing.T) {
	b := newBench(t)
	b.wants(b.put(billingPath, apiSpec("https://billing.example/?key=secret", billingDescription, "")), http.StatusCreated,
		"listCustomers stands for GET https://billing.example/customers:")
}

func TestUnusableDescriptionChangesNothing(t *testing.T) {
	b := newBench(t)
	b.put(billingPath, billingSpec(billingDescription, ""))
	extract := b.storedExtract()
	for _, section := range []string{
		`{"document":"{"}`, `{"document":"name: not a description"}`, `{"operations":["list*"]}`, `{"document":{"valueFrom":{"file":"/x"}}}`,
		fmt.Sprintf(`{"document":%q,"operations":["deleteEverything"]}`, billingDescription),
	} {
		got := b.put(billingPath, `{"url":"https://billing.example/api","openapi":`+section+`}`)
		b.wants(got, http.StatusUnprocessableEntity, "spec.openapi.document")
	}
	if b.storedExtract() != extract {
		t.Errorf("the stored description is now %s, want %s", b.storedExtract(), extract)
	}
}

func TestNewDescriptionIsPreviewedByItsToolsAndCanBeRolledBack(t *testing.T) {
	b := newBench(t)
	b.put(billingPath, billingSpec(billingDescription, billingKey))
	first := b.storedExtract()
	next := document(billingPath, billingSpec(strings.NewReplacer("/invoices", "/v2/invoices", "listCustomers", "findCustomers").
		Replace(billingDescription), storedKey))
	preview := b.change(wire.RoleViewer, wire.PathChanges+"?dryRun=true", changeBody("", next)).Items[0]
	want := []string{"adds the tool findCustomers", "changes the tool listInvoices", "removes the tool listCustomers"}
	if !slices.Equal(preview.Notes, want) {
		t.Errorf("the preview has the notes %q, want %q", preview.Notes, want)
	}
	diff, err := client.Diff(preview, "")
	if err != nil || !strings.Contains(diff, "listInvoices: GET /v2/invoices") || strings.Contains(diff, "operationId") {
		t.Errorf("the diff is %s (err %v), want a line for each tool instead of the extract", diff, err)
	}

	b.change(wire.RoleOperator, wire.PathChanges, changeBody("", next))
	b.wants(b.do(wire.RoleOperator, http.MethodPost, b.lastRollback(), "{}"), http.StatusOK, "removes the tool findCustomers")
	if _, hasKey := b.store.Read().Credential("billing:gateway"); b.storedExtract() != first || !hasKey {
		t.Errorf("after the rollback the description is %s, want the first one with the key", b.storedExtract())
	}
}

func TestDescriptionIsRemovedOnlyOnPurpose(t *testing.T) {
	const asMCP = `{"url":"https://billing.example/api"}`
	b := newBench(t)
	b.put(billingPath, asMCP)
	b.put(billingPath, billingSpec(billingDescription, ""))
	// This is what an older client sends after it has read the server.
	b.wants(b.put(billingPath, asMCP), http.StatusUnprocessableEntity, "--unset openapi")
	for name, remove := range map[string]func(){
		"a rollback":      func() { b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), "{}") },
		"an edit by hand": func() { b.editByHand(billingPath, asMCP) },
		"a new URL":       func() { b.put(billingPath, `{"url":"https://billing.example/mcp"}`) },
	} {
		b.put(billingPath, asMCP, wire.HeaderByHand, "true")
		b.put(billingPath, billingSpec(billingDescription, ""))
		remove()
		if b.storedExtract() != "" {
			t.Errorf("%s has kept the description, want an MCP server", name)
		}
	}
}

func TestDescriptionIsRefusedUntilTheUpgradeIsFinished(t *testing.T) {
	held := newBenchAt(t, raftfsm.ReleasedLevel)
	held.wants(held.put(billingPath, billingSpec(billingDescription, "")), http.StatusConflict, "needs the upgrade from 0.8.0")
	command := &raftfsm.PutUpstream{Upstream: raftfsm.Upstream{OpenAPI: raftfsm.OpenAPI{Extract: "{}"}}}
	if got, want := raftfsm.LevelOf(command), raftfsm.FeatureRESTAPIs.Level(); got != want {
		t.Errorf("a command with a description has the level %d, want %d", got, want)
	}
}

func TestTeamCannotChooseTheRequestsBelowAURL(t *testing.T) {
	b := newCompany(t, "fin")
	put := func(name, spec string) answer {
		path := "/v1/upstreams/" + name
		return b.do("fin", http.MethodPut, path, document(path, spec))
	}
	b.wants(put("fin-b", apiSpec("https://b.fin.example", billingDescription, "")), http.StatusForbidden, "spec.openapi")

	// An administrator's REST API under one of the team's names is read-only to the team.
	b.wants(b.put("/v1/upstreams/fin-b", apiSpec("https://b.fin.example/api", billingDescription, "")), http.StatusCreated, "")
	b.wants(put("fin-b", apiSpec("https://b.fin.example/admin", billingDescription, "")), http.StatusForbidden, "spec.openapi")
	b.wants(put("fin-b", `{"url":"https://b.fin.example/admin"}`), http.StatusForbidden, "spec.openapi")

	b.wants(b.put("/v1/redactions/central", `{"upstreams":["fin-b"],"classes":["card"]}`), http.StatusCreated, "")
	b.wants(put("fin-c", `{"url":"https://b.fin.example/api/invoices"}`), http.StatusForbidden, "the same server as fin-b")
	b.wants(put("fin-c", `{"url":"https://b.fin.example/api-mcp"}`), http.StatusCreated, "")
}

func TestTeamCannotShedTheGuardsOfADeletedRESTAPI(t *testing.T) {
	b := newCompany(t, "fin")
	put := func(url string) answer {
		const path = "/v1/upstreams/fin-c"
		return b.do("fin", http.MethodPut, path, document(path, `{"url":"`+url+`"}`))
	}
	b.wants(b.put("/v1/upstreams/fin-b", apiSpec("https://b.fin.example/api", billingDescription, "")), http.StatusCreated, "")
	b.wants(b.put("/v1/redactions/central", `{"upstreams":["fin-b"],"classes":["card"]}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleOwner, http.MethodDelete, "/v1/upstreams/fin-b", ""), http.StatusNoContent, "")
	b.wants(put("https://b.fin.example/api/invoices"), http.StatusForbidden, "the same server as fin-b")
	b.wants(put("https://b.fin.example/api-mcp"), http.StatusCreated, "")
}

func TestSecondServerAboveOrBelowARESTAPIIsComparedWithItsGuards(t *testing.T) {
	for url, isSame := range map[string]bool{
		"https://billing.example": true, "https://Billing.example:443/api/v2/": true, "https://billing.example/api2": false,
	} {
		b := newBench(t)
		b.put(billingPath, billingSpec(billingDescription, ""))
		b.put("/v1/redactions/cards", `{"upstreams":["billing"],"classes":["card"]}`)
		second := b.put("/v1/upstreams/second", apiSpec(url, billingDescription, ""))
		stop := b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"upstream","id":"billing"}`)
		if strings.Contains(second.body, "without redaction/cards") != isSame || strings.Contains(stop.body, "called as second") != isSame {
			t.Errorf("%s: got %s and %s, want a mention of the other server: %t", url, second.body, stop.body, isSame)
		}
	}
}

func TestOnlyOwnersChooseTheOperationsThatGetUsersSignIns(t *testing.T) {
	const exchange = `,"credential":{"grant":"token_exchange","tokenURL":"https://login.example/token"}`
	b := newBench(t)
	b.wants(b.put(billingPath, billingSpec(billingDescription, exchange)), http.StatusCreated, "")
	asOperator := func(description, more string) answer {
		return b.do(wire.RoleOperator, http.MethodPut, billingPath, document(billingPath, billingSpec(description, exchange+more)))
	}
	b.wants(asOperator(billingDescription, `,"timeout":"5s"`), http.StatusOK, "")
	b.wants(asOperator(strings.Replace(billingDescription, "/customers", "/admins", 1), ""), http.StatusForbidden, "role owner")
}

func TestEditOfAnotherFieldLeavesTheStoredExtractAsItIs(t *testing.T) {
	b := newBench(t)
	b.put(billingPath, billingSpec(billingDescription, ""))
	// Another release may have written the same operations differently.
	stored, _ := b.store.Read().Upstream("billing")
	u := *stored
	u.OpenAPI.Extract += "\n"
	b.apply(&raftfsm.PutUpstream{Upstream: u})
	draft := b.openDraft(manifest.KindUpstream, "billing")
	if err := draft.ReduceDescription(); err != nil {
		t.Fatal(err)
	}
	b.set(draft, "timeout=5s", "")
	if b.storedExtract() != u.OpenAPI.Extract {
		t.Errorf("the extract is now %q, want %q", b.storedExtract(), u.OpenAPI.Extract)
	}
}
