package issuer

import (
	"log/slog"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestKeysSurviveARestartWhileTheIssuerIsDown(t *testing.T) {
	for name, test := range map[string]struct {
		meanwhile func(*fixture)
		want      error
	}{
		"an hour later":        {func(f *fixture) { f.pass(time.Hour) }, nil},
		"too late":             {func(f *fixture) { f.pass(maxAge) }, ErrUnavailable},
		"the clock is behind":  {func(f *fixture) { f.pass(-time.Hour) }, ErrUnavailable},
		"the provider changed": {func(f *fixture) { f.record.ModifyIndex++ }, nil},
		"its CA changed":       {func(f *fixture) { f.record.CACert = append(f.record.CACert, '\n') }, ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			config := Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Now: f.time}
			f.Issuers = New(config)
			f.want(f.provider.Key, nil)
			f.provider.Put(oauthtest.Keys, http.HandlerFunc(down))
			test.meanwhile(f)
			f.Issuers = New(config)
			f.want(f.provider.Key, test.want)
		})
	}
}

func TestFetchedSigningKeysAreNotStoredAfterTheVerifierIsClosed(t *testing.T) {
	f, dir := newFixture(t), t.TempDir()
	f.Issuers = New(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler), Now: f.time})
	f.Issuers.Close()
	f.want(f.provider.Key, nil)
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the directory has %d files (error %v), want none", len(files), err)
	}
}

func FuzzStoredKeys(f *testing.F) {
	f.Add([]byte(`{"format":1,"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`))
	f.Add([]byte(`{"format":2}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, err := parseStoredKeys("file", data); err == nil && s.Format != keyFileFormat {
			t.Errorf("accepted format %d, want only %d", s.Format, keyFileFormat)
		}
	})
}
