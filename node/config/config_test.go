package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func load(t *testing.T, file string, environ []string, args ...string) (Node, error) {
	t.Helper()
	flags := pflag.NewFlagSet("node start", pflag.ContinueOnError)
	flags.String("output", "table", "not a setting")
	settings := AddFlags(flags)
	if file != "" {
		path := filepath.Join(t.TempDir(), "node.yaml")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	if err := flags.Parse(args); err != nil {
		return Node{}, err
	}
	return settings.Load(environ)
}

func TestFlagsOverrideTheEnvironmentWhichOverridesTheFile(t *testing.T) {
	tests := map[string]struct {
		file    string
		environ []string
		args    []string
		want    func(*Node)
	}{
		"defaults": {args: []string{"--data-dir", "d"}, want: func(*Node) {}},
		"file": {
			file: "data-dir: d\nlisten: 127.0.0.1:1\nmax-staleness: 30s\nbootstrap: true\nlog-level: debug\n",
			want: func(n *Node) {
				n.Listen = "127.0.0.1:1"
				n.MaxStaleness = 30 * time.Second
				n.Bootstrap = true
				n.LogLevel = slog.LevelDebug
				n.HasLogLevel = true
			},
		},
		"as people write it": {
			file: "data-dir: 010\nid: 007\nregion: 0110\nbootstrap: \"true\"\naudit-retention: 90d\nops-listen:\n",
			args: []string{"--data-dir", "d"},
			want: func(n *Node) {
				n.ID = "007"
				n.Region = "0110"
				n.Bootstrap = true
				n.AuditRetention = 90 * 24 * time.Hour
			},
		},
		"empty file": {file: "# nothing\n", args: []string{"--data-dir", "d"}, want: func(*Node) {}},
		"environment over file": {
			file:    "data-dir: d\nlisten: 127.0.0.1:1\nregion: eu\n",
			environ: []string{"SALLYPORT_LISTEN=127.0.0.1:2", "SALLYPORT_MAX_STALENESS=1m", "SALLYPORT_BOOTSTRAP=true"},
			want: func(n *Node) {
				n.Listen = "127.0.0.1:2"
				n.Region = "eu"
				n.MaxStaleness = time.Minute
				n.Bootstrap = true
			},
		},
		"flag over environment, also with the default's value": {
			environ: []string{"SALLYPORT_LISTEN=127.0.0.1:2", "SALLYPORT_DATA_DIR=e"},
			args:    []string{"--listen", ":8443", "--data-dir", "d"},
			want:    func(*Node) {},
		},
		"foreign and empty variables": {
			environ: []string{"SALLYPORT_TOKEN=x", "SALLYPORT_SERVICE_HOST=10.0.0.1", "SALLYPORT_LISTEN=", "LISTEN=:1", "SALLYPORT"},
			args:    []string{"--data-dir", "d"},
			want:    func(*Node) {},
		},
		"among other nodes": {
			file:    "data-dir: d\npreset: many-regions\nreplace-dead-voter: 1h\n",
			environ: []string{"SALLYPORT_CLUSTER_ADVERTISE=node-a.example:7443"},
			args:    []string{"--gossip-advertise", "[2001:db8::1]:7444"},
			want: func(n *Node) {
				n.Preset, n.ReplaceDeadVoter = "many-regions", time.Hour
				n.ClusterAdvertise, n.GossipAdvertise = "node-a.example:7443", "[2001:db8::1]:7444"
			},
		},
		"a version":      {file: "data-dir: d\ncompatible-with: 0.8.0\n", want: func(n *Node) { n.CompatibleWith = "0.8.0" }},
		"no ops address": {args: []string{"--data-dir", "d", "--ops-listen", ""}, want: func(n *Node) { n.OpsListen = "" }},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got, err := load(t, test.file, test.environ, test.args...)
			if err != nil {
				t.Fatal(err)
			}
			want := Default()
			want.DataDir = "d"
			test.want(&want)
			if got != want {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestEnvironmentVariableSelectsTheConfigFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.yaml")
	if err := os.WriteFile(path, []byte("data-dir: from-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := load(t, "", []string{"SALLYPORT_CONFIG=" + path})
	if err != nil || n.DataDir != "from-file" {
		t.Fatalf("data directory %q, error %v, want \"from-file\"", n.DataDir, err)
	}
}

func TestInvalidSettingsAreRefused(t *testing.T) {
	tests := map[string]struct {
		file    string
		environ []string
		args    []string
		want    string
	}{
		"small memory budget":    {args: []string{"--data-dir=d", "--memory-budget=10MiB"}, want: "must be at least 64MiB"},
		"too old a release":      {args: []string{"--data-dir=d", "--compatible-with=0.7.0"}, want: "finish the upgrade under 0.8.0 first"},
		"unknown setting":        {file: "data-dir: d\nlisten: :1\nlistn: :2\n", want: `:3:1: unknown setting "listn"`},
		"duplicate setting":      {file: "data-dir: d\ndata-dir: e\n", want: ":2:1: "},
		"wrong type":             {file: "data-dir: d\nbootstrap: [1]\n", want: `:2:1: bootstrap: takes one value`},
		"no yes or no":           {file: "data-dir: d\nbootstrap: yep\n", want: `:2:1: bootstrap: takes true or false`},
		"bad duration in a file": {file: "data-dir: d\nmax-staleness: soon\n", want: `node.yaml:2:1: max-staleness: "soon" is not a duration`},
		"not YAML":               {file: "data-dir: \"d\n", want: ":1:11: "},
		"two documents":          {file: "data-dir: d\n---\nregion: eu\n", want: "more than one YAML document"},
		"a list":                 {file: "- data-dir\n", want: "node.yaml:1:"},
		"large":                  {file: "# " + strings.Repeat("x", maxFileBytes), want: "the content is larger than 1024 KiB"},
		"bad duration": {
			environ: []string{"SALLYPORT_MAX_STALENESS=soon"}, want: `environment: SALLYPORT_MAX_STALENESS: "soon" is not a duration`,
		},
		"bad format":        {args: []string{"--data-dir", "d", "--log-format", "xml"}, want: "is not auto, json or text"},
		"bad level":         {args: []string{"--data-dir", "d", "--log-level", "loud"}, want: `"loud" for "--log-level"`},
		"no data directory": {want: "data-dir is not set"},
		"missing file": {
			args: []string{"--config", "/nonexistent/node.yaml"}, want: "read the configuration: open /nonexistent/node.yaml",
		},
		"no port":                 {args: []string{"--data-dir", "d", "--listen", "localhost"}, want: `listen "localhost": is not host:port`},
		"port too large":          {args: []string{"--data-dir", "d", "--listen", ":65536"}, want: `port "65536"`},
		"empty public address":    {args: []string{"--data-dir", "d", "--listen", ""}, want: `listen ""`},
		"one address twice":       {args: []string{"--data-dir", "d", "--ops-listen", ":8443"}, want: "listen and ops-listen are both :8443"},
		"acme without an address": {args: []string{"--data-dir", "d", "--acme", "yes"}, want: "is not an email address"},
		"acme over plain HTTP":    {args: []string{"--acme", "a@b.test", "--acme-directory", "http://ca.test"}, want: "not an https URL"},
		"acme and a certificate":  {args: []string{"--acme", "a@b.test", "--tls-cert", "c", "--tls-key", "k"}, want: "choose one source"},
		"acme, half a binding":    {args: []string{"--acme", "a@b.test", "--acme-eab-key-id", "k"}, want: "give both"},
		"acme server alone":       {args: []string{"--acme-directory", "https://ca.test"}, want: "acme is not set"},
		"certificate without key": {args: []string{"--data-dir", "d", "--tls-cert", "c"}, want: "tls-key is not"},
		"key without certificate": {args: []string{"--data-dir", "d", "--tls-key", "k"}, want: "tls-cert is not"},
		"advertise plain http":    {args: []string{"--data-dir", "d", "--advertise", "http://a"}, want: "is not an https URL"},
		"advertise with path":     {args: []string{"--data-dir", "d", "--advertise", "https://a/b"}, want: "is not an https URL"},
		"node id":                 {args: []string{"--data-dir", "d", "--id", "a/b"}, want: `id "a/b"`},
		"region":                  {args: []string{"--data-dir", "d", "--region", ""}, want: `region ""`},
		"unknown preset":          {args: []string{"--data-dir", "d", "--preset", "galaxy"}, want: `preset "galaxy"`},
		"hasty replacement":       {args: []string{"--data-dir", "d", "--replace-dead-voter", "30s"}, want: "must be at least 1m"},
		"negative replacement":    {args: []string{"--data-dir", "d", "--replace-dead-voter", "-1h"}, want: "must be at least 1m"},
		"advertise without host":  {args: []string{"--data-dir", "d", "--cluster-advertise", ":7443"}, want: `cluster-advertise ":7443"`},
		"advertise without port":  {args: []string{"--data-dir", "d", "--gossip-advertise", "a.example"}, want: `gossip-advertise "a.example"`},
		"advertise port 0": {
			args: []string{"--data-dir", "d", "--cluster-advertise", "a.example:0"}, want: `cluster-advertise "a.example:0"`,
		},
		"cluster and gossip": {
			args: []string{"--data-dir", "d", "--gossip-listen", ":7443"}, want: "cluster-listen and gossip-listen are both :7443",
		},
		"proxies":             {args: []string{"--data-dir", "d", "--trusted-proxies", "10.0.0.0/8, proxy"}, want: `trusted-proxies "proxy"`},
		"proxies of nobody":   {args: []string{"--data-dir", "d", "--proxy-protocol"}, want: "trusted-proxies is not"},
		"alternative service": {args: []string{"--data-dir", "d", "--alt-svc", "maybe"}, want: `alt-svc "maybe"`},
		"no idle timeout":     {args: []string{"--data-dir", "d", "--idle-timeout", "0s"}, want: "must be at least 1s"},
		"negative staleness":  {args: []string{"--data-dir", "d", "--max-staleness", "-1s"}, want: "must be more than 0"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := load(t, test.file, test.environ, test.args...)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got error %v, want one with %q", err, test.want)
			}
		})
	}
}

func TestAllConfigProblemsAreReportedAtOnce(t *testing.T) {
	n := Default()
	n.Listen, n.TLSCert = "nowhere", "c"
	err := n.Validate()
	if err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("got %v, want data-dir, listen and tls-key on a line each", err)
	}
}

func TestKeyURIDefaultsToAFileInTheDataDirectory(t *testing.T) {
	if got := (Node{DataDir: "d"}).KeyURI(); got != filepath.Join("d", "node.key") {
		t.Errorf("KeyURI = %s, want node.key in the data directory", got)
	}
	if got := (Node{DataDir: "d", Key: "file:k"}).KeyURI(); got != "file:k" {
		t.Errorf("KeyURI = %s, want file:k", got)
	}
}

func TestPreviousReleaseHasTheReleasedLevel(t *testing.T) {
	if want := raftfsm.ReleaseOf(raftfsm.ReleasedLevel); PreviousRelease != want {
		t.Errorf("PreviousRelease = %s, want %s", PreviousRelease, want)
	}
}
