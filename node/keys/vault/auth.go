package vault

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	serviceAccountToken = "/var/run/secrets/kubernetes.io/serviceaccount/token"

	// reloginAfter is how old the node's Vault token must be before a denied request causes a new login. Vault denies a revoked token and a
	// forbidden path alike, and a login per forbidden request would pile up tokens.
	reloginAfter = time.Minute
)

// auth holds the client's authentication method and its cached login.
type auth struct {
	static               crypto.Secret
	file                 string
	role, mount, jwtFile string // settings of Vault's Kubernetes auth method

	mu       sync.Mutex // protects the token of the last login
	session  crypto.Secret
	obtained time.Time
	lifetime time.Duration
}

func (a *auth) configure(getenv func(string) string) error {
	a.static = crypto.SecretString(getenv("VAULT_TOKEN"))
	a.file = getenv("VAULT_TOKEN_FILE")
	a.role = getenv("VAULT_KUBERNETES_ROLE")
	a.mount = cmp.Or(getenv("VAULT_KUBERNETES_MOUNT"), "kubernetes")
	a.jwtFile = cmp.Or(getenv("VAULT_KUBERNETES_TOKEN_FILE"), serviceAccountToken)
	methods := 0
	for _, set := range []bool{!a.static.Empty(), a.file != "", a.role != ""} {
		if set {
			methods++
		}
	}
	if methods != 1 {
		return errors.New("set exactly one of VAULT_TOKEN, VAULT_TOKEN_FILE and VAULT_KUBERNETES_ROLE")
	}
	if !raftfsm.ValidVaultPath(a.mount) {
		return fmt.Errorf("VAULT_KUBERNETES_MOUNT: %q is not a mount path such as kubernetes", a.mount)
	}
	return nil
}

func (a *auth) denied() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lifetime = min(a.lifetime, reloginAfter)
}

func (c *Client) token(ctx context.Context) (crypto.Secret, error) {
	switch {
	case c.auth.file != "":
		return readToken(c.auth.file) // read each time, because Vault Agent replaces the file
	case c.auth.role != "":
		return c.login(ctx)
	}
	return c.auth.static, nil
}

// loginError hides the *Error of a login, so that a missing auth mount is not taken for a deleted secret.
type loginError struct{ cause *Error }

func (e loginError) Error() string { return "log in as VAULT_KUBERNETES_ROLE: " + e.cause.Error() }

// HTTPStatusCode returns the status of the response.
func (e loginError) HTTPStatusCode() int { return e.cause.status }

func (c *Client) login(ctx context.Context) (crypto.Secret, error) {
	a := &c.auth
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.obtained) < a.lifetime {
		return a.session, nil
	}
	jwt, err := readToken(a.jwtFile)
	if err != nil {
		return crypto.Secret{}, err
	}
	r, err := c.send(ctx, crypto.Secret{}, "auth/"+a.mount+"/login", map[string]any{"role": a.role, "jwt": jwt.ExposeString()})
	if e, ok := errors.AsType[*Error](err); ok {
		err = loginError{e}
	}
	if err != nil {
		return crypto.Secret{}, err
	}
	a.session = crypto.SecretString(r.Auth.Token)
	a.obtained = time.Now()
	a.lifetime = time.Duration(r.Auth.Seconds) * time.Second * 2 / 3
	return a.session, nil
}

// ErrTokenFile means that the file with a token is missing, unreadable or empty.
var ErrTokenFile = errors.New("cannot read the token for Vault")

func readToken(path string) (crypto.Secret, error) {
	text, err := textfile.ReadFile(path, 64<<10)
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("%w: %w", ErrTokenFile, err)
	}
	if text = bytes.TrimSpace(text); len(text) == 0 {
		return crypto.Secret{}, fmt.Errorf("%w: %s is empty", ErrTokenFile, path)
	}
	return crypto.NewSecret(text), nil
}
