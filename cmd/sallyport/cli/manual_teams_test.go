package cli

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// storedAs maps a field of a YAML document to the corresponding field of the record in raftfsm, wherever their names differ.
var storedAs = map[string]string{
	"Upstream.Compression": "NoCompression", "Upstream.Timeout": "TimeoutMillis", "Upstream.ClientKey": "ClientCert",
	"Upstream.OnStale": "StaleMillis", "Upstream.AWS": "Cloud", "Upstream.Google": "Cloud", "Upstream.PrivateKey": "ClientSecret",
	"Upstream.Algorithm": "PrivateKeyAlg", "Agent.ToolErrors": "RefusalsAsResults", "Agent.Tools": "SearchTools",
	"Role.ApprovalWebhook": "WebhookGeneration", "Policy.Allow": "Rules", "Redaction.Of": "Arguments",
	"Upstream.Shared": "SharedAccount", "Agent.SelfService": "SelfServiceMillis", "Upstream.Probe": "NoIdleProbes",
	"Upstream.Path": "PathKeys", "Upstream.KeepAlive": "KeepAliveMillis", "Upstream.SessionState": "NoSessionState",
}

// teamLimit translates a field's struct tag "team" into the manual's description of the values that a team may give the field.
func teamLimit(t *testing.T, tag string) string {
	rule, _, _ := strings.Cut(tag, ":")
	limit, ok := map[string]string{
		"":         "None",
		"free":     "Any",
		"own":      "Names that the team owns",
		"caller":   "The team's agents, roles and `callers`",
		"approver": "The team's roles and `callers`, or `user` (users confirm their own calls)",
		"everyone": "An identity provider, if the team's `callers` include all its users (`user/IDP#*`)",
		"url":      "The team's `urls`",
		"issuer":   "The team's `issuers`",
		"refuse":   "`refuse`",
		"prompt":   "`" + strings.Join(manifest.TeamAuthorizeParams(), "`, `") + "`",
		"grant":    "`" + strings.Join(grantNames(), "`, `") + "`",
	}[rule]
	if !ok {
		t.Errorf("the manual has no words for the tag team:%q", tag)
	}
	return limit
}

func grantNames() (names []string) {
	for _, grant := range manifest.TeamGrants() {
		names = append(names, string(grant))
	}
	return names
}

// teamReference generates the manual's table of the values that a team may set in each field of each kind of resource.
func teamReference(t *testing.T) string {
	records := map[manifest.Kind]reflect.Type{
		manifest.KindUpstream: reflect.TypeFor[raftfsm.Upstream](), manifest.KindAgent: reflect.TypeFor[raftfsm.Agent](),
		manifest.KindRole: reflect.TypeFor[raftfsm.Role](), manifest.KindPolicy: reflect.TypeFor[raftfsm.Policy](),
		manifest.KindRedaction: reflect.TypeFor[raftfsm.Redaction](), manifest.KindToolset: reflect.TypeFor[raftfsm.Toolset](),
	}
	text := "\n| Kind | Values | Fields of `spec` |\n|---|---|---|\n"
	for _, k := range manifest.TeamKinds() {
		spec, _ := documentTypes(t)[k].FieldByName("Spec")
		var limits []string
		fields := map[string][]string{}
		eachTeamTag(t, spec.Type, records[k], "", func(path, tag string) {
			limit := teamLimit(t, tag)
			if !slices.Contains(limits, limit) {
				limits = append(limits, limit)
			}
			fields[limit] = append(fields[limit], "`"+path+"`")
		})
		for _, limit := range limits {
			text += tableRow(string(k), limit, strings.Join(fields[limit], ", "))
		}
	}
	return text
}

// eachTeamTag visits each field of a YAML document type. The callback gets the field's path and its "team" struct tag, which says what
// values a team may set. The tag is read from the matching field of the stored record.
func eachTeamTag(t *testing.T, document, record reflect.Type, prefix string, found func(path, tag string)) {
	for field := range document.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		key := record.Name() + "." + field.Name
		stored, ok := record.FieldByName(cmp.Or(storedAs[key], field.Name))
		_, step, inner := fieldType(field.Type)
		switch tag := stored.Tag.Get("team"); {
		case key == "Upstream.Credential":
			eachTeamTag(t, inner, record, name+".", found)
		// For the fields Grant, Cedar and Deny, what a team may set is coded in manifest.Fits instead of a struct tag.
		case key == "Upstream.Grant":
			found(prefix+name, "grant")
		case key == "Policy.Cedar", key == "Policy.Deny":
			found(prefix+name, "")
		case key == "Upstream.Record", key == "Upstream.RecordUntil": // the admin API has a rule of its own for these
			found(prefix+name, "")
		case !ok:
			t.Errorf("%s is not a field of the record: add it to storedAs", key)
		case tag == "fields":
			eachTeamTag(t, inner, stored.Type.Elem(), prefix+name+step+".", found)
		default:
			found(prefix+name, tag)
		}
	}
}
