// Package keyformat finds the secrets that have a format of their own: the keys of known issuers, JWTs, bearer tokens and private keys.
// Redaction hides them, and a server's settings may not hold them in clear text.
package keyformat

import (
	"bytes"
	"encoding/base64"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// keyFormat describes the keys that an issuer marks with a prefix. There is no maximum length, because issuers lengthen their keys.
type keyFormat struct {
	issuer   string
	prefixes string // separated by spaces
	body     *textscan.Alphabet
	shortest int // the least length after the prefix
}

// Shortest is the least length of a key with its prefix. Every key consists of textscan.KeyChars.
const Shortest = 20

// keyFormats omits keys that are meant to be published, such as Stripe's pk_live_.
func keyFormats() []keyFormat {
	return []keyFormat{
		{"Sallyport", string(crypto.GatewayToken + " " + crypto.AdminToken), textscan.Alphanumerics, 49},
		{"Sallyport", "spr_oa-", textscan.DottedChars, 44},
		{"Sallyport", "sallyport-kek-v1:", textscan.Base64Chars, 43},

		{"1Password", "ops_eyJ", textscan.TokenChars, 100},
		{"age", "AGE-SECRET-KEY-1", textscan.CapitalChars, 58},
		{"Anthropic", "sk-ant-", textscan.Base64URLChars, 40},
		{"Atlassian", "ATATT3", textscan.TokenChars, 100},
		{"AWS", "AKIA ASIA", textscan.CapitalChars, 16},
		{"AWS", "ABSK bedrock-api-key-", textscan.Base64Chars, 100},
		{"Brevo", "xkeysib-", textscan.Base64URLChars, 81},
		{"Cloudflare", "cfk_ cfut_ cfat_", textscan.Alphanumerics, 40},
		{"Databricks", "dapi", textscan.HexChars, 32},
		{"DigitalOcean", "dop_v1_ doo_v1_ dor_v1_", textscan.HexChars, 64},
		{"Docker", "dckr_pat_ dckr_oat_", textscan.Base64URLChars, 27},
		{"Doppler", "dp.pt. dp.st. dp.sa. dp.ct.", textscan.DottedChars, 40},
		{"Dynatrace", "dt0c01.", textscan.DottedChars, 89},
		{"GitHub", "ghp_ gho_ ghu_ ghs_ ghr_", textscan.Alphanumerics, 36},
		{"GitHub", "github_pat_", textscan.WordChars, 82},
		{"GitLab", "glpat- gldt- glrt- glptt- gloas- glcbt- glagent- glsoat- glft- glimt-", textscan.DottedChars, 20},
		{"Google", "AIza", textscan.Base64URLChars, 35},
		{"Google", "AQ.", textscan.Base64URLChars, 50},
		{"Google", "GOCSPX-", textscan.Base64URLChars, 28},
		{"Google", "ya29.", textscan.DottedChars, 40},
		{"Grafana", "glsa_", textscan.WordChars, 41},
		{"Grafana", "glc_eyJ", textscan.Base64Chars, 32},
		{"Groq", "gsk_", textscan.Alphanumerics, 50},
		{"HashiCorp Vault", "hvs. hvb. hvr.", textscan.Base64URLChars, 24},
		{"Heroku", "HRKU-", textscan.Base64URLChars, 36},
		{"Hugging Face", "hf_", textscan.Alphanumerics, 34},
		{"JFrog", "AKCp", textscan.Alphanumerics, 69},
		{"JFrog", "cmVmdGtu", textscan.Alphanumerics, 56},
		{"Linear", "lin_api_", textscan.Alphanumerics, 40},
		{"Notion", "ntn_", textscan.Alphanumerics, 46},
		{"npm", "npm_", textscan.Alphanumerics, 36},
		{"OpenAI", "sk-proj- sk-svcacct- sk-admin-", textscan.Base64URLChars, 40},
		{"OpenAI", "sk-", textscan.Alphanumerics, 48},
		{"OpenRouter", "sk-or-v1-", textscan.HexChars, 64},
		{"Perplexity", "pplx-", textscan.Alphanumerics, 48},
		{"PlanetScale", "pscale_tkn_ pscale_pw_ pscale_oauth_", textscan.DottedChars, 32},
		{"Postman", "PMAK-", textscan.Base64URLChars, 59},
		{"Pulumi", "pul-", textscan.HexChars, 40},
		{"PyPI", "pypi-AgE", textscan.Base64URLChars, 60},
		{"RubyGems", "rubygems_", textscan.HexChars, 48},
		{"SendGrid", "SG.", textscan.DottedChars, 66},
		{"Sentry", "sntryu_ sntrys_", textscan.TokenChars, 64},
		{"Shopify", "shpat_ shpca_ shppa_ shpss_", textscan.HexChars, 32},
		{"Slack", "xoxb- xoxp- xoxa- xoxr- xoxs- xoxe- xapp-", textscan.Base64URLChars, 24},
		{"Slack", "hooks.slack.com/services/ hooks.slack.com/workflows/ hooks.slack.com/triggers/", textscan.Base64Chars, 43},
		{"Square", "sq0atp- sq0csp-", textscan.Base64URLChars, 22},
		{"Stripe", "sk_live_ sk_test_ rk_live_ rk_test_", textscan.Alphanumerics, 24},
		{"Stripe", "whsec_", textscan.Base64Chars, 32},
		{"Supabase", "sb_secret_", textscan.Base64URLChars, 31},
		{"Supabase", "sbp_ sbp_oauth_ sbp_v0_", textscan.HexChars, 40},
		{"Tailscale", "tskey-", textscan.Base64URLChars, 32},
		{"Vercel", "vcp_ vci_ vca_ vcr_ vck_", textscan.Base64URLChars, 50},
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

// Contains reports whether text contains a key in the format of a known issuer, a JWT or a bearer token.
func Contains(text string) (isFound bool) {
	from, to := textscan.KeyChars.NextRun(text, 0, Shortest)
	sharedKeyIndex().findKeys(text, from, to, func(int, int) { isFound = true })
	return isFound
}

// Find passes the offsets of each secret in text to found. Unlike Contains, it also looks for private keys.
func Find(text string, found func(from, to int)) {
	if from, to := textscan.KeyChars.NextRun(text, 0, Shortest); from < to {
		sharedKeyIndex().findKeys(text, from, to, found)
		findPrivateKeys(text, found)
	}
}

// findKeys tries the start of each word within the long runs of textscan.KeyChars, the first of which is text[at:end].
func (index *keyIndex) findKeys(text string, at, end int, found func(from, to int)) {
	for ; at < end; at, end = textscan.KeyChars.NextRun(text, end, Shortest) {
		for at = skipEscapeTail(text, at); at+Shortest <= end; {
			length, isSecret := index.readKey(text[:at], text[at:end])
			if isSecret {
				found(at, at+length)
			}
			at = textscan.Alphanumerics.Skip(text, at+length) + 1
		}
	}
}

// skipEscapeTail skips the rest of a URL's escape or of a terminal's colour code, which would seem to be a part of the next word.
func skipEscapeTail(text string, at int) int {
	if at == 0 {
		return at
	}
	if text[at-1] == '%' && textscan.IsDigit(text[at]) {
		return at + len("3D")
	}
	return at + textscan.ColourCodeTailLength(text[at-1], text[at:])
}

// readKey examines the start of text. It returns a length also for a long value that is no secret, so that no byte is read many times.
func (index *keyIndex) readKey(before, text string) (length int, isSecret bool) {
	switch {
	case strings.HasSuffix(before, "Bearer "):
		if token := strings.TrimRight(text[:textscan.TokenChars.Skip(text, 0)], "."); len(token) >= Shortest && textscan.HasDigit(token) {
			return len(token), true
		}
	case strings.HasPrefix(text, "LS0tLS1CRUdJTi"): // a BEGIN line in base64, as Kubernetes stores keys and certificates
		length = textscan.Base64Chars.Skip(text, 0)
		decoded, _ := base64.StdEncoding.DecodeString(text[:length]) // a truncated value is decoded as far as it goes
		findPrivateKeys(string(decoded), func(int, int) { isSecret = true })
		return length, isSecret
	case strings.HasPrefix(text, "eyJ"), strings.HasPrefix(text, "eyA"), strings.HasPrefix(text, "ewo"): // a JSON object in base64
		return readJWT(text)
	}
	for _, prefix := range index[text[0]] {
		if text[1] != prefix.text[1] || !strings.HasPrefix(text, prefix.text) {
			continue
		}
		end := prefix.body.Skip(text, len(prefix.text))
		body := strings.TrimRight(text[len(prefix.text):end], ".")
		if len(body) < prefix.shortest {
			continue
		}
		isCutShort := end < len(text) && textscan.Alphanumerics.Has(text[end])
		return len(prefix.text) + len(body), !isCutShort && !isInEncodedData(before) && !isSampleBody(body)
	}
	length = joinTokenLength(text)
	return length, length > 0
}

// isInEncodedData reports whether a word continues a long value in base64, in which any short prefix turns up by chance.
func isInEncodedData(before string) bool {
	const shortest, longest = 32, 128
	before = before[max(0, len(before)-longest):]
	run := before[textscan.AnyBase64Chars.SkipBack(before, len(before)):]
	return len(run) >= shortest && textscan.ChangesCaseOften(run)
}

// isSampleBody reports whether a manual has put x's or words such as your-token-here after a key's prefix.
func isSampleBody(body string) bool {
	return strings.Trim(body, "xX_-") == "" || (strings.Count(body, "-") > 1 && !textscan.HasDigit(body) && body == strings.ToLower(body))
}

// readJWT reads a signed or encrypted token (RFC 7515 and 7516, section 7.1). Many cursors are JSON in base64 too, but name no algorithm.
func readJWT(text string) (length int, isSecret bool) {
	length = textscan.Base64URLChars.Skip(text, 0)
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
		length = textscan.Base64URLChars.Skip(text, length+1)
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
