package permit

import (
	"bytes"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/gateway/conceal"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// This file keeps secrets out of the content of audit records, because the log cannot be edited afterwards. It changes only the copy that
// is recorded, whatever redactions there are.

const (
	// secretMargin is how far beyond the recorded part of a long value secrets are looked for, so that the cut leaves no beginning of one.
	secretMargin    = 1 << 10
	searchedContent = auditrecord.MaxContent + secretMargin
)

// maskedContent is a call's arguments or result, without secrets.
type maskedContent struct {
	text     []byte // only the beginning of a long value
	isMasked bool
	secrets  []crypto.Secret // the values that were recognized in it
}

// maskContent masks the class secret, the values of the request's passed headers, and the known secrets.
func maskContent(req *pipeline.Request, content []byte, known []crypto.Secret) maskedContent {
	if len(content) == 0 {
		return maskedContent{}
	}
	var headers []crypto.Secret
	var values []string
	for _, value := range req.ForwardedHeaders(req.Upstream) {
		headers = append(headers, crypto.SecretString(value))
		values = append(values, value)
	}
	for _, secret := range known {
		values = append(values, secret.ExposeString())
	}
	searched := content[:min(len(content), searchedContent)]
	text, found := redaction.MaskSecrets(searched, values)
	text = conceal.New(headers...).Mask(text) // also finds the token within a header's value, and its encodings
	masked := maskedContent{text: text, isMasked: !bytes.Equal(text, searched)}
	if len(searched) == searchedContent {
		masked.text = text[:max(1, len(text)-secretMargin)]
	}
	masked.secrets = asSecrets(found)
	return masked
}

// asSecrets returns the distinct values, up to a number that keeps the search for them cheap.
func asSecrets(values []string) (secrets []crypto.Secret) {
	const most, longest = 256, 4 << 10
	values = slices.Compact(slices.Sorted(slices.Values(values)))
	for _, value := range values[:min(len(values), most)] {
		secrets = append(secrets, crypto.SecretString(value[:min(len(value), longest)]))
	}
	return secrets
}

// maskArguments returns a request's arguments as records may have them. It returns nothing if no record of the request can have them.
func (a *Auditor) maskArguments(req *pipeline.Request) maskedContent {
	if req.Message == nil || (!a.RecordArguments && req.Upstream.Recording.ModeAt(req.Began) == "") {
		return maskedContent{}
	}
	arguments := req.Message.Arguments
	if len(arguments) <= searchedContent {
		return maskContent(req, arguments, nil)
	}
	// The part that is not recorded is searched too, because the server's answer may repeat a secret from there.
	secrets := asSecrets(redaction.FindSecrets(arguments))
	masked := maskContent(req, arguments, secrets)
	masked.secrets = secrets
	masked.isMasked = masked.isMasked || len(secrets) > 0
	return masked
}
