package redaction

import (
	"bytes"
	"encoding/base64"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// keyFormat describes the keys that an issuer marks with a prefix. There is no maximum length, because issuers lengthen their keys.
type keyFormat struct {
	issuer   string
	prefixes string // separated by spaces
	body     *alphabet
	shortest int // the least length after the prefix
}

// shortestKey is the least length of a key with its prefix. Every key consists of keyChars.
const shortestKey = 20

// keyFormats omits keys that are meant to be published, such as Stripe's pk_live_.
func keyFormats() []keyFormat {
	return []keyFormat{
		{"Sallyport", string(crypto.GatewayToken + " " + crypto.AdminToken), alphanumerics, 49},
		{"Sallyport", "spr_oa-", dottedChars, 44},
		{"Sallyport", "sallyport-kek-v1:", base64Chars, 43},

		{"1Password", "ops_eyJ", tokenChars, 100},
		{"age", "AGE-SECRET-KEY-1", capitalChars, 58},
		{"Anthropic", "sk-ant-", base64URLChars, 40},
		{"Atlassian", "ATATT3", tokenChars, 100},
		{"AWS", "AKIA ASIA", capitalChars, 16},
		{"AWS", "ABSK bedrock-api-key-", base64Chars, 100},
		{"Brevo", "xkeysib-", base64URLChars, 81},
		{"Cloudflare", "cfk_ cfut_ cfat_", alphanumerics, 40},
		{"Databricks", "dapi", hexChars, 32},
		{"DigitalOcean", "dop_v1_ doo_v1_ dor_v1_", hexChars, 64},
		{"Docker", "dckr_pat_ dckr_oat_", base64URLChars, 27},
		{"Doppler", "dp.pt. dp.st. dp.sa. dp.ct.", dottedChars, 40},
		{"Dynatrace", "dt0c01.", dottedChars, 89},
		{"GitHub", "ghp_ gho_ ghu_ ghs_ ghr_", alphanumerics, 36},
		{"GitHub", "github_pat_", wordChars, 82},
		{"GitLab", "glpat- gldt- glrt- glptt- gloas- glcbt- glagent- glsoat- glft- glimt-", dottedChars, 20},
		{"Google", "AIza", base64URLChars, 35},
		{"Google", "AQ.", base64URLChars, 50},
		{"Google", "GOCSPX-", base64URLChars, 28},
		{"Google", "ya29.", dottedChars, 40},
		{"Grafana", "glsa_", wordChars, 41},
		{"Grafana", "glc_eyJ", base64Chars, 32},
		{"Groq", "gsk_", alphanumerics, 50},
		{"HashiCorp Vault", "hvs. hvb. hvr.", base64URLChars, 24},
		{"Heroku", "HRKU-", base64URLChars, 36},
		{"Hugging Face", "hf_", alphanumerics, 34},
		{"JFrog", "AKCp", alphanumerics, 69},
		{"JFrog", "cmVmdGtu", alphanumerics, 56},
		{"Linear", "lin_api_", alphanumerics, 40},
		{"Notion", "ntn_", alphanumerics, 46},
		{"npm", "npm_", alphanumerics, 36},
		{"OpenAI", "sk-proj- sk-svcacct- sk-admin-", base64URLChars, 40},
		{"OpenAI", "sk-", alphanumerics, 48},
		{"OpenRouter", "sk-or-v1-", hexChars, 64},
		{"Perplexity", "pplx-", alphanumerics, 48},
		{"PlanetScale", "pscale_tkn_ pscale_pw_ pscale_oauth_", dottedChars, 32},
		{"Postman", "PMAK-", base64URLChars, 59},
		{"Pulumi", "pul-", hexChars, 40},
		{"PyPI", "pypi-AgE", base64URLChars, 60},
		{"RubyGems", "rubygems_", hexChars, 48},
		{"SendGrid", "SG.", dottedChars, 66},
		{"Sentry", "sntryu_ sntrys_", tokenChars, 64},
		{"Shopify", "shpat_ shpca_ shppa_ shpss_", hexChars, 32},
		{"Slack", "xoxb- xoxp- xoxa- xoxr- xoxs- xoxe- xapp-", base64URLChars, 24},
		{"Slack", "hooks.slack.com/services/ hooks.slack.com/workflows/ hooks.slack.com/triggers/", base64Chars, 43},
		{"Square", "sq0atp- sq0csp-", base64URLChars, 22},
		{"Stripe", "sk_live_ sk_test_ rk_live_ rk_test_", alphanumerics, 24},
		{"Stripe", "whsec_", base64Chars, 32},
		{"Supabase", "sb_secret_", base64URLChars, 31},
		{"Supabase", "sbp_ sbp_oauth_ sbp_v0_", hexChars, 40},
		{"Tailscale", "tskey-", base64URLChars, 32},
		{"Vercel", "vcp_ vci_ vca_ vcr_ vck_", base64URLChars, 50},
	}
}

type keyPrefix struct {
	text string
	*keyFormat
}

// keyIndex lists the prefixes by their first byte.
type keyIndex [256][]keyPrefix

func indexKeyFormats() *keyIndex {
	var index keyIndex
	for _, format := range keyFormats() {
		for prefix := range strings.FieldsSeq(format.prefixes) {
			index[prefix[0]] = append(index[prefix[0]], keyPrefix{prefix, &format})
		}
	}
	return &index
}

// sharedKeyIndex is never modified.
var sharedKeyIndex = sync.OnceValue(indexKeyFormats)

// HasKnownKey reports whether text contains a key in the format of a known issuer, a JWT or a bearer token.
func HasKnownKey(text string) bool {
	from, to := keyChars.nextRun(text, 0, shortestKey)
	return from < to && len(sharedKeyIndex().findKeys(nil, text, from, to)) > 0
}

// findKeys finds the secrets that have a format of their own. It tries the start of each word within the long runs of keyChars, the first
// of which is text[at:end].
func (index *keyIndex) findKeys(found []match, text string, at, end int) []match {
	for ; at < end; at, end = keyChars.nextRun(text, end, shortestKey) {
		for at = skipEscapeTail(text, at); at+shortestKey <= end; {
			length, isSecret := index.readKey(text[:at], text[at:end])
			if isSecret {
				found = append(found, match{at, at + length})
			}
			at = alphanumerics.skip(text, at+length) + 1
		}
	}
	return found
}

// skipEscapeTail skips the rest of a URL's escape or of a terminal's colour code, which would seem to be a part of the next word.
func skipEscapeTail(text string, at int) int {
	if at == 0 {
		return at
	}
	if text[at-1] == '%' && isDigit(text[at]) {
		return at + len("3D")
	}
	return at + colourCodeTailLength(text[at-1], text[at:])
}

// readKey examines the start of text. It returns a length also for a long value that is no secret, so that no byte is read many times.
func (index *keyIndex) readKey(before, text string) (length int, isSecret bool) {
	switch {
	case strings.HasSuffix(before, "Bearer "):
		if token := strings.TrimRight(text[:tokenChars.skip(text, 0)], "."); len(token) >= shortestKey && hasDigit(token) {
			return len(token), true
		}
	case strings.HasPrefix(text, "LS0tLS1CRUdJTi"): // a BEGIN line in base64, as Kubernetes stores keys and certificates
		length = base64Chars.skip(text, 0)
		decoded, _ := base64.StdEncoding.DecodeString(text[:length]) // a truncated value is decoded as far as it goes
		return length, findPrivateKeys(nil, string(decoded)) != nil
	case strings.HasPrefix(text, "eyJ"), strings.HasPrefix(text, "eyA"), strings.HasPrefix(text, "ewo"): // a JSON object in base64
		return readJWT(text)
	}
	for _, prefix := range index[text[0]] {
		if text[1] != prefix.text[1] || !strings.HasPrefix(text, prefix.text) {
			continue
		}
		end := prefix.body.skip(text, len(prefix.text))
		body := strings.TrimRight(text[len(prefix.text):end], ".")
		if len(body) < prefix.shortest {
			continue
		}
		isCutShort := end < len(text) && alphanumerics.has(text[end])
		return len(prefix.text) + len(body), !isCutShort && !isInEncodedData(before) && !isSampleBody(body)
	}
	length = joinTokenLength(text)
	return length, length > 0
}

// isInEncodedData reports whether a word continues a long value in base64, in which any short prefix turns up by chance.
func isInEncodedData(before string) bool {
	const shortest, longest = 32, 128
	before = before[max(0, len(before)-longest):]
	run := before[anyBase64Chars.skipBack(before, len(before)):]
	return len(run) >= shortest && changesCaseOften(run)
}

// isSampleBody reports whether a manual has put x's or words such as your-token-here after a key's prefix.
func isSampleBody(body string) bool {
	return strings.Trim(body, "xX_-") == "" || (strings.Count(body, "-") > 1 && !hasDigit(body) && body == strings.ToLower(body))
}

// readJWT reads a signed or encrypted token (RFC 7515 and 7516, section 7.1). Many cursors are JSON in base64 too, but name no algorithm.
func readJWT(text string) (length int, isSecret bool) {
	length = base64URLChars.skip(text, 0)
	if !strings.HasPrefix(text[length:], ".") {
		return length, false
	}
	header, _ := base64.RawURLEncoding.DecodeString(text[:length])
	if !bytes.Contains(header, []byte(`"alg"`)) {
		return length, false
	}
	parts := 3
	if bytes.Contains(header, []byte(`"enc"`)) {
		parts = 5
	}
	for ; parts > 1 && strings.HasPrefix(text[length:], "."); parts-- {
		length = base64URLChars.skip(text, length+1)
	}
	return length, parts == 1
}

// joinTokenLength returns the length of the join token with which text starts, or 0. Such a token has a checksum instead of a prefix.
func joinTokenLength(text string) int {
	const firstDot, secondDot, length = 10, 43, 92
	if len(text) < length || text[firstDot] != '.' || text[secondDot] != '.' {
		return 0
	}
	if _, err := crypto.ParseJoinToken(text[:length]); err != nil {
		return 0
	}
	return length
}
