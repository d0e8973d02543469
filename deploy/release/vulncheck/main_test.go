package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// database creates a vulnerability database with one invented entry, for a function that the test binary contains.
func database(t *testing.T, fixed string) string {
	const modified = `"modified": "2026-01-01T00:00:00Z"`
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"index/db.json":      {Data: fmt.Appendf(nil, `{%s}`, modified)},
		"index/modules.json": {Data: fmt.Appendf(nil, `[{"path": "stdlib", "vulns": [{"id": "GO-0000-0001", %s}]}]`, modified)},
		"ID/GO-0000-0001.json": {Data: fmt.Appendf(nil, `{"id": "GO-0000-0001", %s, "database_specific": {}, "affected": [{
			"package": {"name": "stdlib", "ecosystem": "Go"},
			"ranges": [{"type": "SEMVER", "events": [{"introduced": "0"}, {"fixed": %q}]}],
			"ecosystem_specific": {"imports": [{"path": "net/http", "symbols": ["Server.Serve"]}]}}]}`, modified, fixed)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return "file://" + dir
}

func TestVulncheckReportsVulnerabilitiesAndAnUnreachableDatabase(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	server := func(handler http.HandlerFunc) string {
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		return s.URL
	}
	down := server(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	blocked := server(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	for name, test := range map[string]struct {
		db, says       string
		require, fails bool
	}{
		"finding":           {db: database(t, "1.999.0"), says: "GO-0000-0001", fails: true},
		"fixed":             {db: database(t, "1.1.0"), says: "No vulnerabilities found"},
		"down":              {db: down, says: "NOT CHECKED"},
		"blocked":           {db: blocked, says: "NOT CHECKED"},
		"down but required": {db: down, require: true, says: "NOT CHECKED", fails: true},
		"wrong URL":         {db: server(http.NotFound), says: "unrecognized vulndb format", fails: true},
		"wrong directory":   {db: "file://" + t.TempDir() + "/none", says: "no such file", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			err := check(t.Context(), &out, test.db, binary, test.require)
			if (err != nil) != test.fails || !strings.Contains(fmt.Sprint(&out, err), test.says) {
				t.Errorf("got the error %v and %q, want failure: %t and %q", err, &out, test.fails, test.says)
			}
		})
	}
}
