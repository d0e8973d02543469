// Package kubernetes lets pods join a cluster without a join token. The API server authenticates both sides: the pod through a TokenReview,
// and the cluster through a ConfigMap that only voters can write.
package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Files in the projected volume. They are read on every use, because the kubelet replaces them.
const (
	apiTokenFile  = "token"
	apiCAFile     = "ca.crt"
	namespaceFile = "namespace"
	joinTokenFile = "join-token"
)

const (
	authorityKey     = "ca.pem"
	podNameKey       = "authentication.kubernetes.io/pod-name"
	maxLifetime      = 10 * time.Minute
	requestTimeout   = 5 * time.Second
	maxResponseBytes = 2 << 20
)

// Release is one installation in a namespace: the service accounts NAME-voter and NAME-edge, and the ConfigMap NAME-ca.
type Release struct{ name, namespace, dir, server string }

// Open returns the release of the pod in which it is called. dir is the mount point of the projected volume.
func Open(name, dir string, getenv func(string) string) (*Release, error) {
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set: --kubernetes is for nodes in pods")
	}
	r := &Release{name: name, dir: dir, server: "https://" + net.JoinHostPort(host, port)}
	namespace, err := r.read(namespaceFile)
	r.namespace = string(namespace)
	return r, err
}

func (r *Release) read(file string) ([]byte, error) {
	content, err := os.ReadFile(filepath.Join(r.dir, file))
	if err != nil {
		return nil, fmt.Errorf("%w: mount the projected volume at --kubernetes-dir", err)
	}
	return bytes.TrimSpace(content), nil
}

// Token implements cluster.Pods.
func (r *Release) Token() (crypto.Secret, error) {
	token, err := r.read(joinTokenFile)
	return crypto.NewSecret(token), err
}

// Review implements cluster.Pods.
func (r *Release) Review(ctx context.Context, token crypto.Secret) (pod string, role raftfsm.NodeRole, err error) {
	if err := checkLifetime(token); err != nil {
		return "", "", err
	}
	audience := "sallyport/" + r.namespace + "/" + r.name
	var review struct {
		Status struct {
			Authenticated bool
			Audiences     []string
			User          struct {
				Username string
				Extra    map[string][]string
			}
		}
	}
	err = r.call(ctx, http.MethodPost, "/apis/authentication.k8s.io/v1/tokenreviews", map[string]any{
		"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview",
		"spec": map[string]any{"token": token.ExposeString(), "audiences": []string{audience}},
	}, &review)
	if err != nil {
		return "", "", err
	}
	// An authenticator that does not support audiences accepts any token and returns no audience, so check the list too.
	if !review.Status.Authenticated || !slices.Contains(review.Status.Audiences, audience) {
		return "", "", fmt.Errorf("the pod's token is not valid for the audience %s", audience)
	}
	user := review.Status.User
	suffix, ours := strings.CutPrefix(user.Username, "system:serviceaccount:"+r.namespace+":"+r.name+"-")
	if role = raftfsm.NodeRole(suffix); !ours || (role != raftfsm.RoleVoter && role != raftfsm.RoleEdge) {
		return "", "", fmt.Errorf("%s may not join: use the service account %s-voter or %[2]s-edge in %s", user.Username, r.name, r.namespace)
	}
	if len(user.Extra[podNameKey]) != 1 {
		return "", "", errors.New("the token is not bound to a pod: use the token from a projected volume")
	}
	return user.Extra[podNameKey][0], role, nil
}

// checkLifetime rejects long-lived tokens, since a TokenReview does not report the lifetime. It reads the claims without checking the
// signature, which the TokenReview does afterwards.
func checkLifetime(token crypto.Secret) error {
	var claims jwt.Claims
	parsed, err := jwt.ParseSigned(token.ExposeString(), []jose.SignatureAlgorithm{jose.RS256, jose.ES256, jose.ES384, jose.ES512})
	if err != nil || parsed.UnsafeClaimsWithoutVerification(&claims) != nil {
		return errors.New("the pod's token is not a service account JWT")
	}
	if claims.Expiry == nil || claims.Expiry.Time().Sub(claims.IssuedAt.Time()) > maxLifetime {
		return errors.New("the pod's token is valid for longer than ten minutes: project it with expirationSeconds: 600")
	}
	return nil
}

type configMap struct {
	Data map[string]string `json:"data"`
}

func (r *Release) configMapPath() string {
	return "/api/v1/namespaces/" + r.namespace + "/configmaps/" + r.name + "-ca"
}

// Authority implements cluster.Pods.
func (r *Release) Authority(ctx context.Context) ([]byte, error) {
	var m configMap
	err := r.call(ctx, http.MethodGet, r.configMapPath(), nil, &m)
	return []byte(m.Data[authorityKey]), err
}

// Publish implements cluster.Pods.
func (r *Release) Publish(ctx context.Context, authority []byte) error {
	if there, err := r.Authority(ctx); err != nil || bytes.Equal(there, authority) {
		return err
	}
	return r.call(ctx, http.MethodPatch, r.configMapPath(), configMap{map[string]string{authorityKey: string(authority)}}, new(configMap))
}

// call sends one request to the API server. Requests are rare, so connections are not reused.
func (r *Release) call(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	token, err := r.read(apiTokenFile)
	if err != nil {
		return err
	}
	ca, err := r.read(apiCAFile)
	if err != nil {
		return err
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, r.server+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + string(token)}, "Content-Type": {"application/json"}}
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	resp, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("call the Kubernetes API server: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated {
		return fmt.Errorf("the Kubernetes API server responded to %s %s with %s: check the chart's roles and its ConfigMap", method, path,
			resp.Status)
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(out)
}
