//go:build interop

package interop

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// moto is the URL of moto, an emulator of AWS.
type moto string

// useStaticAWSCredentials sets dummy AWS credentials in the environment, so that the test's programs neither contact the EC2 metadata
// service nor use the developer's real account.
func useStaticAWSCredentials(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
	// AWS_PROFILE must be unset, because the AWS emulator takes an empty value for a profile's name. The earlier t.Setenv
	// restores the variable after the test.
	_ = os.Unsetenv("AWS_PROFILE")
}

func startMoto(t *testing.T) moto {
	t.Helper()
	program := condaProgram(t, "moto", "moto_server")
	addr := testnode.FreeAddr()
	_, port, _ := strings.Cut(addr, ":")
	p := background(t, nil, program, "-H", "127.0.0.1", "-p", port)
	if _, err := p.AwaitLine(p.printed, "Running on"); err != nil {
		t.Fatal(err)
	}
	return moto("http://" + addr)
}

// call sends a request to the AWS emulator with the given access key. The signature is a dummy, because the emulator reads only the key
// and the service's name from the Authorization header.
func (m moto) call(t *testing.T, accessKey, service string, header http.Header, body string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, string(m), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header
	r.Header.Set("Authorization",
		fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/20260101/eu-west-1/%s/aws4_request, SignedHeaders=host, Signature=0", accessKey, service))
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("moto answers %s with %s: %s (%v)", body, resp.Status, text, err)
	}
	return string(text)
}

// signedForAWS is a configuration template that is filled in with the name and URL of the upstream, the URL of STS,
// and further fields of the credential.
const signedForAWS = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: %[1]s}
spec:
  url: %[2]q
  credential:
    grant: aws_sigv4
    tokenURL: %[3]q
    aws: {region: eu-west-1, service: lambda, role: "arn:aws:iam::123456789012:role/%[1]s"}
    %[4]s
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: all}
spec: {cedar: "permit (principal, action, resource);"}
`

func TestKMSKeysAndSTSRolesWorkAgainstAnAWSEmulator(t *testing.T) {
	useStaticAWSCredentials(t)
	aws, echo := startMoto(t), startEcho(t)
	n := startNode(t, echo)

	// The gateway must assume an IAM role through STS, and sign its upstream requests with that role's credentials. The test covers both ways
	// to authenticate to STS: a stored access key and an identity assertion.
	var authorization atomic.Value
	target, _ := url.Parse(echo)
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		authorization.Store(r.Header.Get("Authorization"))
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	t.Cleanup(upstream.Close)
	n.apply(t, fmt.Sprintf(usersOnly, n.url, "is User"))
	for name, fields := range map[string]string{"keyed": "clientID: AKIAIOSFODNN7EXAMPLE\n    clientSecret: secret", "federated": ""} {
		n.apply(t, fmt.Sprintf(signedForAWS, name, upstream.URL, aws, fields))
		if _, err := n.ask(t.Context(), modern, name, n.token, "key"); err != nil {
			t.Fatalf("a call to %s failed: %v", name, err)
		}
		accessKey := regexp.MustCompile(`ASIA\w+`).FindString(fmt.Sprint(authorization.Load()))
		form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
		got := aws.call(t, accessKey, "sts", form, "Action=GetCallerIdentity&Version=2011-06-15")
		if !strings.Contains(got, "assumed-role/"+name) {
			t.Errorf("the upstream %s got a request of %s, want one of its role", name, got)
		}
	}

	// The node's key is now encrypted with a KMS key. Access to KMS must then be enough to restart the node and to decrypt a backup.
	created := aws.call(t, "test", "kms", http.Header{"X-Amz-Target": {"TrentService.CreateKey"}}, "{}")
	id := regexp.MustCompile(`key/([-0-9a-f]+)`).FindStringSubmatch(created)[1]
	key, archive := "awskms://"+id+"?region=eu-west-1&context_role=voter&endpoint="+string(aws), filepath.Join(t.TempDir(), "state.tar.gz")
	if _, err := run(t, nil, n.program, "keys", "rewrap", key, "--data-dir", n.Dir); err != nil {
		t.Fatal(err)
	}
	n.end(t, syscall.SIGKILL)
	n.process = background(t, nil, n.program, n.Args("start", "--key", key)...)
	if _, err := n.AwaitReady(t.Context(), n.Process); err != nil {
		t.Fatal(err)
	}
	n.sallyport(t, "backup", "save", archive)
	if got := n.sallyport(t, "backup", "inspect", archive, "--key", key); !strings.Contains(got, "decrypted, 0 corrupt") {
		t.Errorf("the backup does not open:\n%s", got)
	}
	if _, err := n.try(t, "backup", "inspect", archive, "--key", strings.Replace(key, "voter", "edge", 1)); err == nil {
		t.Error("the backup opens under another encryption context")
	}
}
