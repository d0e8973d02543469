package cloud

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sigv4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const awsAudience = "sts.amazonaws.com"

// rewrittenHeader matches the headers that are not signed, because a proxy that rewrites one would invalidate the signature
// (https://github.com/aws/mcp-proxy-for-aws/issues/313). Content-Length is left out too. The signature covers the body itself.
var rewrittenHeader = regexp.MustCompile(`(?i)^(accept(-.+)?|cache-control|via|forwarded|x-forwarded-.+|traceparent|tracestate|baggage)$`)

// AWSErrorType returns the name of the error in a response of AWS, or "". The header may have a namespace before the name and a URL after
// it (https://smithy.io/2.0/aws/protocols/aws-restjson1-protocol.html#operation-error-serialization).
func AWSErrorType(header http.Header) string {
	name, _, _ := strings.Cut(header.Get("X-Amzn-ErrorType"), ":")
	if name = name[strings.LastIndex(name, "#")+1:]; errorCode.MatchString(name) {
		return name
	}
	return ""
}

// IsAWSTokenError reports whether an error type means that the session has expired or is invalid, so that a new one may help. AWS sends
// these with status 403 (https://repost.aws/knowledge-center/iam-credentials-token).
func IsAWSTokenError(name string) bool {
	return slices.Contains([]string{"ExpiredToken", "InvalidClientTokenId", "InvalidToken", "UnrecognizedClient"},
		strings.TrimSuffix(name, "Exception"))
}

// AWSKey is a set of AWS credentials. Session is empty for a long-term key.
type AWSKey struct {
	ID              string
	Secret, Session crypto.Secret
}

// ParseAWSKey reads the result of Exchange.Token.
func ParseAWSKey(stored crypto.Secret) (*AWSKey, error) {
	parts := strings.Split(stored.ExposeString(), " ")
	if len(parts) != 3 {
		return nil, errors.New("the stored AWS credentials are corrupt")
	}
	return &AWSKey{parts[0], crypto.SecretString(parts[1]), crypto.SecretString(parts[2])}, nil
}

// Sign adds the signature of a call to a, which must already hold all its other credentials. The call must not change afterwards.
func (k *AWSKey) Sign(scope raftfsm.Cloud, call *transport.Call, a *transport.Authorization) error {
	target, err := url.Parse(call.URL)
	if err != nil {
		return errors.New("sign the request: its URL is malformed") // the error would quote the URL
	}
	target.RawQuery = strings.Trim(target.RawQuery+"&"+a.Query, "&")
	req := &http.Request{Method: call.Method, URL: target, Header: call.Header.Clone()}
	for _, f := range a.Header {
		req.Header.Set(f.Name, f.Value)
	}
	maps.DeleteFunc(req.Header, func(name string, _ []string) bool { return rewrittenHeader.MatchString(name) })
	if err := k.signRequest(req, call.Body.Bytes(), scope.Service, scope.Region); err != nil {
		return err
	}
	for _, name := range []string{"X-Amz-Date", "X-Amz-Content-Sha256", "X-Amz-Security-Token", "Authorization"} {
		a.Header = append(a.Header, transport.Field{Name: name, Value: req.Header.Get(name)})
	}
	return nil
}

func (k *AWSKey) signRequest(req *http.Request, body []byte, service, region string) error {
	sum := sha256.Sum256(body)
	digest := hex.EncodeToString(sum[:])
	req.Header.Set("X-Amz-Content-Sha256", digest)
	key := aws.Credentials{AccessKeyID: k.ID, SecretAccessKey: k.Secret.ExposeString(), SessionToken: k.Session.ExposeString()}
	if err := sigv4.NewSigner().SignHTTP(req.Context(), key, req, digest, service, region, time.Now()); err != nil {
		return fmt.Errorf("sign the request: %w", err)
	}
	return nil
}

// awsSession gets temporary credentials from AWS STS. Even a stored key is exchanged, so that it stays on the voters.
func (x Exchange) awsSession(ctx context.Context) (tokenclient.Response, error) {
	u := x.Upstream
	r := request{url: cmp.Or(u.TokenURL, stsURL(u.Cloud.Region)), header: http.Header{"Content-Type": {contentForm}}, readError: readAWSError}
	form := url.Values{"Version": {"2011-06-15"}, "DurationSeconds": {"3600"}, "Action": {"GetSessionToken"}}
	if u.Cloud.Role != "" {
		form.Set("Action", "AssumeRole")
		form.Set("RoleArn", u.Cloud.Role)
		form.Set("RoleSessionName", "sallyport-"+u.Name)
	}
	var err error
	if x.Key.Empty() {
		r.secret, err = x.Assert(ctx, u, awsAudience)
		form.Set("Action", "AssumeRoleWithWebIdentity")
		form.Set("WebIdentityToken", r.secret.ExposeString())
		r.body = []byte(form.Encode())
	} else {
		r.secret = x.Key
		r.body = []byte(form.Encode())
		err = signForSTS(&AWSKey{ID: u.ClientID, Secret: x.Key}, r, u.Cloud.Region)
	}
	if err != nil {
		return tokenclient.Response{}, err
	}
	body, err := x.post(ctx, r)
	if err != nil {
		return tokenclient.Response{}, err
	}
	return readAWSSession(body)
}

func signForSTS(key *AWSKey, r request, region string) error {
	target, err := url.Parse(r.url)
	if err != nil {
		return err
	}
	return key.signRequest(&http.Request{Method: http.MethodPost, URL: target, Header: r.header}, r.body, "sts", region)
}

func stsURL(region string) string {
	if strings.HasPrefix(region, "cn-") {
		return "https://sts." + region + ".amazonaws.com.cn/"
	}
	return "https://sts." + region + ".amazonaws.com/"
}

func readAWSSession(body []byte) (tokenclient.Response, error) {
	var response struct {
		Results []struct { // named after the action, and followed by ResponseMetadata
			ID         string    `xml:"Credentials>AccessKeyId"`
			Secret     string    `xml:"Credentials>SecretAccessKey"`
			Session    string    `xml:"Credentials>SessionToken"`
			Expiration time.Time `xml:"Credentials>Expiration"`
		} `xml:",any"`
	}
	if xml.Unmarshal(body, &response) == nil {
		for _, r := range response.Results {
			parts := []string{strings.TrimSpace(r.ID), strings.TrimSpace(r.Secret), strings.TrimSpace(r.Session)}
			if !r.Expiration.IsZero() && !slices.ContainsFunc(parts, func(part string) bool { return !isToken(part) }) {
				return tokenclient.Response{AccessToken: crypto.SecretString(strings.Join(parts, " ")), Expiry: r.Expiration}, nil
			}
		}
	}
	return tokenclient.Response{}, unusable("the response of AWS STS has no credentials")
}

func readAWSError(body []byte) (code, message string) {
	var response struct {
		Code    string `xml:"Error>Code"`
		Message string `xml:"Error>Message"`
	}
	_ = xml.Unmarshal(body, &response) // a proxy's page has no code
	return response.Code, response.Message
}
