package kms

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	awskms "github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/smithy-go/logging"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

var awsRegion = regexp.MustCompile(`^[A-Za-z0-9-]+$`)

type awsKey struct {
	id, region, profile, endpoint string
	context                       map[string]string
}

func parseAWS(name string, query url.Values) (driver, error) {
	if name == "" {
		return nil, errors.New("write awskms://KEY_ID, awskms://alias/NAME or awskms:///ARN")
	}
	k := awsKey{id: name, region: query.Get("region"), profile: query.Get("profile"), endpoint: query.Get("endpoint")}
	if parsed, err := arn.Parse(name); err == nil && k.region == "" {
		k.region = parsed.Region
	}
	if k.endpoint != "" && !isHTTPURL(k.endpoint) {
		return nil, errors.New("the endpoint is not a URL such as https://kms.eu-west-2.amazonaws.com")
	}
	k.context = map[string]string{}
	for parameter := range query {
		if key, ok := strings.CutPrefix(parameter, "context_"); ok {
			k.context[key] = query.Get(parameter)
			query.Del(parameter)
		}
	}
	return k, onlyParameters(query, "region", "profile", "endpoint", "context_NAME")
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
}

func (k awsKey) client(ctx context.Context) (*awskms.Client, error) {
	network := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.OnProxyConnectResponse, t.DisableKeepAlives = transport.CheckProxyResponse, true
	})
	cfg, err := config.LoadDefaultConfig(ctx, config.WithHTTPClient(network),
		config.WithRegion(k.region), config.WithSharedConfigProfile(k.profile), config.WithLogger(logging.Nop{}))
	if err != nil {
		return nil, permanentError{err}
	}
	if cfg.Region == "" {
		return nil, permanentError{errors.New("no region is set: add ?region=REGION or set AWS_REGION")}
	}
	if !awsRegion.MatchString(cfg.Region) {
		return nil, permanentError{fmt.Errorf("%q is not a region such as eu-west-2", cfg.Region)}
	}
	// The instance's role is the last source that the SDK tries. Its error has no type.
	if _, err := cfg.Credentials.Retrieve(ctx); err != nil && strings.Contains(err.Error(), "no EC2 IMDS role found") {
		return nil, fmt.Errorf("%w: %w", errNoCredentials, err)
	} else if err != nil {
		return nil, err
	}
	return awskms.NewFromConfig(cfg, func(o *awskms.Options) {
		o.RetryMaxAttempts = 1 // disable the SDK's retries: the caller retries, and logs each failure
		if k.endpoint != "" {
			o.BaseEndpoint = &k.endpoint
		}
	}), nil
}

func (k awsKey) Encrypt(ctx context.Context, plaintext crypto.Secret) ([]byte, error) {
	client, err := k.client(ctx)
	if err != nil {
		return nil, err
	}
	out, err := client.Encrypt(ctx, &awskms.EncryptInput{KeyId: &k.id, Plaintext: plaintext.Expose(), EncryptionContext: k.context})
	if err != nil {
		return nil, err
	}
	return out.CiphertextBlob, nil
}

func (k awsKey) Decrypt(ctx context.Context, ciphertext []byte) (crypto.Secret, error) {
	d, err := k.decryptWith(ctx, k.id, ciphertext)
	return d.Plaintext, err
}

func (k awsKey) isAlias() bool {
	return strings.HasPrefix(k.id, "alias/") || strings.Contains(k.id, ":alias/")
}

// decryptByAlias tries the alias first, because an IAM policy may require it (kms:RequestAlias), and because it may name a replica.
func (k awsKey) decryptByAlias(ctx context.Context, ciphertext []byte, recordedARN string) (Decrypted, error) {
	d, err := k.decryptWith(ctx, k.id, ciphertext)
	if err == nil || recordedARN == "" || !isPermanent(err) {
		return d, err
	}
	d, errARN := k.decryptWith(ctx, recordedARN, ciphertext)
	if errARN != nil { // wrap only errARN, which decides whether a retry can help
		return d, fmt.Errorf("%s; and with %s, which wrapped the key: %w", err.Error(), recordedARN, errARN)
	}
	d.AliasMoved = true
	return d, nil
}

func (k awsKey) decryptWith(ctx context.Context, id string, ciphertext []byte) (Decrypted, error) {
	client, err := k.client(ctx)
	if err != nil {
		return Decrypted{}, err
	}
	// Without KeyId, AWS would use whichever key the ciphertext names, such as one that a forger of backups shares from another account.
	out, err := client.Decrypt(ctx, &awskms.DecryptInput{KeyId: &id, CiphertextBlob: ciphertext, EncryptionContext: k.context})
	if err != nil {
		return Decrypted{}, err
	}
	return Decrypted{Plaintext: crypto.NewSecret(out.Plaintext), ARN: aws.ToString(out.KeyId)}, nil
}
