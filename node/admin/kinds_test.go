package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestExampleOfEveryKindIsAppliedListedRestoredAndDeleted(t *testing.T) {
	for _, k := range manifest.Kinds() {
		t.Run(string(k), func(t *testing.T) {
			b, info := newBench(t), k.Info()
			documents, err := manifest.ParseYAML("example", []byte(strings.Replace(k.Example(), "\nspec:", "\n  description: why\nspec:", 1)))
			if err != nil {
				t.Fatal(err)
			}
			name := documents[0].Head().Metadata.Name
			path := "/v1/" + k.Plural() + "/" + name
			body, _ := manifest.Reveal(documents[0].Resource)
			b.wants(b.do(wire.RoleOwner, http.MethodPut, path, string(body)), http.StatusCreated, `"description":"why"`)
			b.wants(b.do(wire.RoleOwner, http.MethodPut, path, b.do(wire.RoleViewer, http.MethodGet, path, "").body), http.StatusOK, `"unchanged"`)
			b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/"+k.Plural(), ""), http.StatusOK, `"description":"why"`)
			b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathRevisions+"?kind="+string(k)+"&name="+name, ""), http.StatusOK, `"created"`)

			stored, _ := info.Find(b.store.Read(), name)
			if cells := info.Cells(stored); len(cells) != len(info.Columns) {
				t.Errorf("the cells %q do not fit the columns %q", cells, info.Columns)
			}
			b.restore(b.store.State.Snapshot())
			merged, err := raftfsm.Merge(b.store.State, b.store.State, raftfsm.MergeOptions{
				Reseal: func(v raftfsm.SealedValue) (map[string][]byte, error) {
					return map[string][]byte{v.Slot: v.Sealed}, nil
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			restored, _ := info.Find(merged.Read(), name)
			if restored == nil {
				t.Fatal("a snapshot or a restore loses the resource")
			}
			got, _ := json.Marshal(manifest.Declared(restored))
			if want, _ := json.Marshal(manifest.Declared(stored)); !bytes.Equal(got, want) {
				t.Errorf("after a restore the resource is %s, want %s", got, want)
			}

			deletion := changeBody(`"delete":[{"kind":"` + string(k) + `","name":"` + name + `"}],`)
			b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, deletion), http.StatusOK, `"deleted"`)
			b.wants(b.do(wire.RoleViewer, http.MethodGet, path, ""), http.StatusNotFound, "")
		})
	}
}

func TestAPISchemasEnumerateTheResourceKinds(t *testing.T) {
	b := newBench(t)
	if text := b.do(wire.RoleViewer, http.MethodGet, "/v1/openapi.json", "").body; strings.Contains(text, `"`+manifest.AnyKind+`"`) {
		t.Error("the OpenAPI description has a placeholder that listKinds does not replace")
	}
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathRevisions+"?kind=Agnet&name=a", ""), http.StatusUnprocessableEntity,
		strings.Join(manifest.KindNames(), ", "))
}
