package host

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

const (
	maxFile = 1 << 20
	// callerPlaceholder in an argument or a fixed variable is replaced by a hash of the caller, so that callers can have separate files.
	callerPlaceholder = "{caller}"
	// These are replaced by the caller's own directories for the server.
	homePlaceholder, tmpPlaceholder, workPlaceholder = "{home}", "{tmp}", "{work}"
)

// Config is the host's file. "sallyport host --help" describes its fields.
type Config struct {
	URL                   string            `json:"url"`
	Listen                string            `json:"listen,omitempty"`
	MetricsListen         string            `json:"metricsListen,omitempty"`
	TLSCert               string            `json:"tlsCert,omitempty"`
	TLSKey                string            `json:"tlsKey,omitempty"`
	Insecure              bool              `json:"insecure,omitzero"`
	Gateway               string            `json:"gateway"`
	GatewayCA             string            `json:"gatewayCA,omitempty"` // PEM, or the path of a PEM file
	MaxProcesses          int               `json:"maxProcesses,omitzero"`
	MaxProcessesPerCaller int               `json:"maxProcessesPerCaller,omitzero"`
	Lease                 Duration          `json:"lease,omitzero"`
	Isolation             bool              `json:"isolation,omitzero"`
	RequireIsolation      bool              `json:"requireIsolation,omitzero"`
	DataDir               string            `json:"dataDir,omitempty"`
	NPMRC                 string            `json:"npmrc,omitempty"`
	Servers               map[string]Server `json:"servers"`

	// Path is the file that the configuration was read from, which isolation hides from the servers.
	Path string `json:"-"`
}

// Server is a program that speaks MCP on its standard input and output.
type Server struct {
	Command       Command           `json:"command"`
	Args          []string          `json:"args,omitempty"` // Parse moves them to Command
	Dir           string            `json:"dir,omitempty"`
	Env           map[string]string `json:"env,omitempty"`
	Secrets       map[string]string `json:"secrets,omitempty"` // maps each variable to the header that carries its value
	Read          []string          `json:"read,omitempty"`
	Write         []string          `json:"write,omitempty"`
	ProxyPassword bool              `json:"proxyPassword,omitzero"`
	Shared        bool              `json:"shared,omitzero"`
	Roots         bool              `json:"roots,omitzero"`
	IgnoreNonJSON *bool             `json:"ignoreNonJSON,omitzero"` // nil means true
	Idle          Duration          `json:"idle,omitzero"`
	Timeout       Duration          `json:"timeout,omitzero"`
	StartTimeout  Duration          `json:"startTimeout,omitzero"`
}

// Duration is a positive duration, written as in 90s or 2h.
type Duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := timetext.Duration(string(text))
	if err == nil && parsed <= 0 {
		return errors.New("the duration must be positive")
	}
	*d = Duration(parsed)
	return err
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d Duration) or(fallback time.Duration) time.Duration { return cmp.Or(time.Duration(d), fallback) }

// Validate returns all problems of the configuration.
func (c Config) Validate() error { return joinProblems(c.problems()) }

func (c Config) problems() (all []problem) {
	add := func(field jsontext.Pointer, message string) { all = append(all, problem{field, message}) }
	if err := CheckURL(c.URL, c.Insecure); err != nil {
		add("/url", err.Error())
	}
	if err := CheckURL(c.Gateway, false); err != nil {
		add("/gateway", err.Error())
	}
	if c.TLSCert != "" && c.TLSKey == "" {
		add("/tlsCert", "must be set together with tlsKey")
	}
	if c.TLSCert == "" && c.TLSKey != "" {
		add("/tlsKey", "must be set together with tlsCert")
	}
	if c.RequireIsolation && !c.Isolation {
		add("/requireIsolation", "needs isolation: true")
	}
	if c.MaxProcesses < 0 {
		add("/maxProcesses", "must be positive")
	}
	if c.MaxProcessesPerCaller < 0 {
		add("/maxProcessesPerCaller", "must be positive")
	}
	for _, field := range [][2]string{{"/listen", c.Listen}, {"/metricsListen", c.MetricsListen}} {
		if _, _, err := net.SplitHostPort(field[1]); err != nil && field[1] != "" {
			add(jsontext.Pointer(field[0]), "must be an address with a port, such as 127.0.0.1:8451")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Servers)) {
		at := jsontext.Pointer("/servers").AppendToken(name)
		if !serverName.MatchString(name) {
			add(at, "a name has only letters, digits, - and _")
		}
		for _, p := range c.Servers[name].problems() {
			add(at+p.field, p.message)
		}
	}
	return all
}

// CheckURL checks the URL of a host or a gateway. Its error continues a sentence whose subject is the setting.
func CheckURL(text string, allowHTTP bool) error {
	u, err := url.Parse(text)
	isHTTPURL := err == nil && u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "https")
	switch {
	case !isHTTPURL || u.User != nil || strings.ContainsAny(text, "?#"):
		return errors.New("must be an http or https URL without a user or a query")
	case u.Scheme == "http" && !allowHTTP && !loopback.IsURL(text):
		return errors.New("must use https, unless it is a loopback address")
	}
	return nil
}

var (
	serverName   = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)
	variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	codeVariable = regexp.MustCompile(
		`(?i)^(PATH|HOME|ENV|BASH_ENV|(LD|DYLD)_.*|NODE_(OPTIONS|PATH)|PYTHON.*|PERL5.*|RUBY(OPT|LIB)|CLASSPATH|.*JAVA_(TOOL_)?OPTIONS|` +
			// Launchers download the server from the registry, or run it on the engine, that these name.
			`(NPM_CONFIG|YARN|BUN|UV|PIPX?)_.*|GIT_(SSH|CONFIG|EXEC).*|GOPROXY|GOFLAGS|(DOCKER|CONTAINER)_HOST)$`,
	)
	// keyVariable matches keys that only share a prefix with those variables, such as LaunchDarkly's LD_API_KEY.
	keyVariable = regexp.MustCompile(`(?i)(KEY|TOKEN|SECRET|PASSWORD|_AUTH)$`)
)

// SelectsCode reports whether an environment variable is known to decide which code a program runs. The gateway may not set those.
func SelectsCode(variable string) bool {
	return codeVariable.MatchString(variable) && !keyVariable.MatchString(variable)
}

// Validate returns all problems of the server.
func (s Server) Validate() error { return joinProblems(s.problems()) }

func (s Server) problems() (all []problem) {
	add := func(field, key, message string) {
		at := jsontext.Pointer("/" + field)
		if key != "" {
			at = at.AppendToken(key)
		}
		all = append(all, problem{at, message})
	}
	if len(s.Command) == 0 || s.Command[0] == "" {
		add("command", "", "must name the program")
	} else if program, _, ok := strings.Cut(s.Command[0], " "); ok && !strings.Contains(program, "/") {
		add("command", "", "is not split by a shell: write a list, or put the arguments into args")
	}
	if s.Shared && s.Roots {
		add("roots", "", "a shared server cannot ask for roots, because it has no single client")
	}
	for i, granted := range slices.Concat(s.Read, s.Write) {
		switch {
		case strings.HasPrefix(granted, "/"):
		case i < len(s.Read):
			add("read", strconv.Itoa(i), "must be an absolute path")
		default:
			add("write", strconv.Itoa(i-len(s.Read)), "must be an absolute path")
		}
	}
	for _, variable := range slices.Sorted(maps.Keys(s.Env)) {
		if !variableName.MatchString(variable) {
			add("env", variable, "is not the name of an environment variable")
		}
	}
	for _, variable := range slices.Sorted(maps.Keys(s.Secrets)) {
		header := s.Secrets[variable]
		switch _, isFixed := s.Env[variable]; {
		case !variableName.MatchString(variable):
			add("secrets", variable, "is not the name of an environment variable")
		case isFixed:
			add("secrets", variable, "is in both env and secrets")
		case SelectsCode(variable):
			add("secrets", variable, "would let the gateway choose the code that runs: set the variable in env")
		case !httpguts.ValidHeaderFieldName(header) || http.CanonicalHeaderKey(header) == assertionHeader:
			add("secrets", variable, "must name the header that carries the value, such as X-Api-Key")
		}
	}
	return all
}

// ServerURL returns the URL of a server, which is also the audience of its assertions.
func (c Config) ServerURL(name string) string { return strings.TrimRight(c.URL, "/") + "/" + name }

// ListenAddress returns the address to listen on. The default is the port of the URL, and only loopback if the URL names loopback.
func (c Config) ListenAddress() (string, error) {
	u, err := url.Parse(c.URL)
	switch {
	case err != nil || c.Listen != "":
		return c.Listen, err
	case u.Scheme == "https" && c.TLSCert == "":
		return "", errors.New("url is https: set tlsCert and tlsKey, or set listen if a proxy in front of the host has the certificate")
	case loopback.IsURL(c.URL):
		return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme)), nil
	}
	return ":" + cmp.Or(u.Port(), u.Scheme), nil
}
