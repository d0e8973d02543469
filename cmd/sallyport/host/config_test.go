package host

import (
	"strings"
	"testing"
)

const validHead = "url: http://127.0.0.1:8450\ngateway: https://gateway.example\n"

func TestParseExplainsErrorsInTheHostConfig(t *testing.T) {
	for text, want := range map[string]string{
		"": "one YAML document",
		"url: http://host.example\ngateway: https://g":                             "f:1:1: url: must use https",
		"url: http://host.example\ninsecure: true\ngateway: http://g":              "f:3:1: gateway: must use https",
		validHead + "tlsCert: a":                                                   "set together",
		validHead + "lease: 0s":                                                    "f:3:1: lease: the duration must be positive",
		validHead + "requireIsolation: true":                                       "needs isolation",
		validHead + "servers: {a: {command: [x], read: [data]}}":                   "read.0: must be an absolute",
		validHead + "servers: {a/b: {command: [x]}}":                               "servers.a/b: a name",
		validHead + "servers: {a: {}}":                                             "servers.a.command: must name",
		validHead + "servers:\n  a:\n    cmd: x":                                   "f:5:5: servers.a.cmd: unknown field",
		validHead + "servers:\n  a:\n    command: {x: y}":                          "servers.a.command: must be a list, not a mapping",
		validHead + "servers: {a: {command: npx -y x}}":                            "not split by a shell",
		validHead + "servers: {a: {command: x, write: [/a, b]}}":                   "servers.a.write.1: must be an absolute path",
		validHead + "metricsListen: 8451":                                          "f:3:1: metricsListen: must be an address",
		validHead + "servers: [":                                                   "f:3:",
		validHead + "servers: {a: {command: [x], shared: true, roots: true}}":      "no single client",
		validHead + "servers: {a: {command: [x], secrets: {NODE_OPTIONS: X-A}}}":   "choose the code",
		validHead + "servers: {a: {command: [x], secrets: {K: a b}}}":              "must name the header",
		validHead + "servers: {a: {command: [x], secrets: {K: X-A}, env: {K: b}}}": "both env and secrets",
	} {
		if _, err := Parse("f", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) returned %v, want an error with %q", text, err, want)
		}
	}
}

func TestHostConfigAcceptsACommandAsAListOrWithSeparateArgs(t *testing.T) {
	for _, entry := range []string{"command: [x, y, 1.10]", "command: x, args: [y, 1.10]", "command: [x, y], args: [1.10]"} {
		c, err := Parse("f", []byte(validHead+"servers: {a: {"+entry+"}}"))
		if got := strings.Join(c.Servers["a"].Command, "|"); err != nil || got != "x|y|1.10" {
			t.Errorf("%s gave the command %q (err %v), want x|y|1.10", entry, got, err)
		}
	}
}

func TestEnvironmentVariablesThatChangeWhichCodeRunsAreRecognized(t *testing.T) {
	for variable, want := range map[string]bool{
		"LD_PRELOAD": true, "PYTHONPATH": true, "npm_config_registry": true, "UV_INDEX_URL": true, "GIT_SSH_COMMAND": true, "DOCKER_HOST": true,
		"LD_API_KEY": false, "PYTHONANYWHERE_API_TOKEN": false, "UV_INDEX_CORP_PASSWORD": false, "GITHUB_TOKEN": false,
	} {
		if got := SelectsCode(variable); got != want {
			t.Errorf("SelectsCode(%s) = %t, want %t", variable, got, want)
		}
	}
}

func TestListenAddressIsDerivedFromTheConfig(t *testing.T) {
	for _, test := range []struct {
		config Config
		want   string
	}{
		{Config{URL: "http://127.0.0.1:8450"}, "127.0.0.1:8450"},
		{Config{URL: "https://host.example:8450", TLSCert: "a"}, ":8450"},
		{Config{URL: "https://host.example", Listen: "127.0.0.1:1"}, "127.0.0.1:1"},
		{Config{URL: "https://host.example"}, ""},
	} {
		if got, err := test.config.ListenAddress(); got != test.want || (err != nil) != (got == "") {
			t.Errorf("%+v listens on %q (err %v), want %q", test.config, got, err, test.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(validHead + "servers: {a: {command: [x, 1.10], env: {A: b}, secrets: {K: X-Key}, idle: 1h}}")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Parse("f", []byte(text))
		for name, s := range c.Servers {
			if err == nil && (len(s.Command) == 0 || strings.Contains(name, "/")) {
				t.Errorf("Parse accepted the server %q with the command %q", name, s.Command)
			}
		}
	})
}
