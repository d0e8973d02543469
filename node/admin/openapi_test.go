package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"testing"
)

// The OpenAPI document lists every operation with its roles and fields, so any change to them shows up in the golden file's diff.
func TestOpenAPIDocumentMatchesTheGoldenFile(t *testing.T) {
	const path = "testdata/openapi.json"
	var got bytes.Buffer
	if err := json.Indent(&got, []byte(newBench(t).do("", http.MethodGet, "/v1/openapi.json", "").body+"\n"), "", " "); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("UPDATE_DOCS") != "" {
		if err := os.WriteFile(path, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the OpenAPI document differs from %s (error %v): run make docs, and review the difference", path, err)
	}
}
