package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test reads the operations from the OpenAPI document, so it also covers operations that are added later.
func TestAuditorRoleAddsOnlyReadOperationsToViewerRole(t *testing.T) {
	b := newBench(t)
	var description struct {
		Paths map[string]map[string]struct{ OperationID, Description string }
	}
	if err := json.Unmarshal([]byte(b.do("", "GET", "/v1/openapi.json", "").body), &description); err != nil {
		t.Fatal(err)
	}
	further := 0
	for path, operations := range description.Paths {
		for method, o := range operations {
			roles, _, _ := strings.Cut(o.Description, ".")
			isViewers, isAuditors := strings.Contains(roles, "viewer"), strings.Contains(roles, "auditor")
			switch {
			case isViewers && !isAuditors:
				t.Errorf("%s %s is open to viewers, but not to auditors", method, path)
			case isAuditors && !isViewers && method != "get" && o.OperationID != "checkPolicy":
				t.Errorf("%s %s is open to auditors, but may change something", method, path)
			case isAuditors && !isViewers:
				further++
			}
		}
	}
	if further == 0 {
		t.Error("auditors may do nothing that viewers may not")
	}
}

func TestAuditorsAndOperatorsDoNotGainEachOthersRights(t *testing.T) {
	const ada = `["user:ada"]`
	for name, test := range map[string]struct {
		admins            string
		role              wire.Role
		issuedBy          string
		audits, mayChange bool
	}{
		"auditor":                          {`"auditor":` + ada, wire.RoleAuditor, "", true, false},
		"operator":                         {`"operator":` + ada, wire.RoleOperator, "", false, true},
		"both":                             {`"operator":` + ada + `,"auditor":` + ada, wire.RoleOperator, "", true, true},
		"both, with an issued token":       {`"operator":` + ada + `,"auditor":` + ada, wire.RoleOperator, "at-owner", false, true},
		"auditor who has become both":      {`"operator":` + ada + `,"auditor":` + ada, wire.RoleAuditor, "", true, false},
		"auditor who has become operator":  {`"operator":` + ada, wire.RoleAuditor, "", false, false},
		"operator who has become auditor":  {`"auditor":` + ada, wire.RoleOperator, "at-owner", false, false},
		"security that has become auditor": {`"auditor":` + ada, wire.RoleSecurity, "", true, false},
		"auditor who has become viewer":    {`"viewer":` + ada, wire.RoleAuditor, "", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.wants(b.put("/v1/identityproviders/corp", `{"issuer":"https://login.example","clientID":"c","admins":{`+test.admins+`}}`),
				http.StatusCreated, "")
			created := b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ada", IdP: "corp", Subject: "ada", LoginTime: b.now.UnixMilli()}})
			text, hash, err := crypto.NewToken(crypto.AdminToken)
			if err != nil {
				t.Fatal(err)
			}
			b.apply(&raftfsm.PutAdminToken{CheckedIndex: created.Index, Token: raftfsm.AdminToken{
				ID: "at-ada", Hash: hash, Role: string(test.role), User: "corp#ada", Session: "corp#sid", IssuedBy: test.issuedBy,
				ExpireTime: b.now.Add(time.Hour).UnixMilli(),
			}})
			status := func(method, path, body string) int {
				return b.do("", method, path, body, "Authorization", "Bearer "+text.ExposeString()).StatusCode
			}
			audits := status("GET", wire.PathAudit, "") == http.StatusOK
			mayChange := status("PUT", "/v1/agents/A", document("/v1/agents/A", `{}`)) == http.StatusCreated
			if audits != test.audits || mayChange != test.mayChange || status("GET", "/v1/agents", "") != http.StatusOK {
				t.Errorf("reads the audit log: %t, changes agents: %t; want %t and %t, and the rights of a viewer",
					audits, mayChange, test.audits, test.mayChange)
			}
		})
	}
}
