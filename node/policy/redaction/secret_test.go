package redaction

import (
	"cmp"
	"encoding/base64"
	"encoding/pem"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/textscan"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// mint builds sample secrets at run time, so that no scanner takes this repository for a leak.
type mint struct{ *rand.Rand }

func newMint() mint { return mint{rand.New(rand.NewPCG(1, 2))} }

func (m mint) of(chars string, length int) string {
	text := make([]byte, length)
	for i := range text {
		text[i] = chars[m.IntN(len(chars))]
	}
	return string(text)
}

func (m mint) text(length int) string { return m.of(textscan.LettersAndDigits, length) }

func (m mint) hex(length int) string { return m.of("0123456789abcdef", length) }

func (m mint) pem(label string) string {
	return strings.TrimSpace(string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: []byte(m.text(150))})))
}

func inBase64(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

func asJSON(text string) string { return string(appendQuoted(nil, text)) }

// assertMasked checks the redaction of a text as a tool's output, and within JSON in that output.
func assertMasked(t *testing.T, rules *Rules, text, want string) {
	t.Helper()
	for _, wrap := range []func(string) string{
		func(s string) string { return s },
		func(s string) string { return `{"file":` + asJSON(s) + `}` },
	} {
		result := func(s string) string { return `{"content":[{"type":"text","text":` + asJSON(wrap(s)) + `}]}` }
		if got := textOf(rules.Result(jsontext.Value(result(text)))); got != result(want) {
			t.Errorf("redacting %q:\n got %s\nwant %s", text, got, result(want))
			return
		}
	}
}

func TestSecretsAreFoundByTheirFormat(t *testing.T) {
	m, rules := newMint(), newRules(t, class(ClassSecret))
	agent, _, agentErr := crypto.NewToken(crypto.GatewayToken)
	admin, _, adminErr := crypto.NewToken(crypto.AdminToken)
	join, joinErr := crypto.NewJoinToken([32]byte{1})
	if err := cmp.Or(agentErr, adminErr, joinErr); err != nil {
		t.Fatal(err)
	}
	secrets := []string{
		string(agent.Expose()), string(admin.Expose()), string(join.Text().Expose()),
		"spr_oa-" + m.hex(16) + "_" + m.text(26) + "." + m.text(26),
		"AKIA" + strings.ToUpper(m.text(16)), "ghp_" + m.text(36), "github_pat_" + m.text(22) + "_" + m.text(59),
		"glpat-" + m.text(30) + ".01." + m.hex(9), "sk-ant-api03-" + m.text(40) + "-_" + m.text(53), "sk-proj-" + m.text(156),
		"xoxb-" + m.of("123", 12) + "-" + m.of("123", 13) + "-" + m.text(24), "SG." + m.text(22) + "." + m.text(43), "sk_live_" + m.text(99),
		inBase64(`{"alg":"HS256"}`) + "." + inBase64(`{"sub":"ada"}`) + "." + m.text(43),
		inBase64(`{ "alg":"dir","enc":"A256GCM"}`) + ".." + m.text(16) + "." + m.text(40) + "." + m.text(22),
		m.pem("PRIVATE KEY"), m.pem("RSA PRIVATE KEY"), m.pem("OPENSSH PRIVATE KEY"), m.pem("PGP PRIVATE KEY BLOCK"),
		strings.ReplaceAll(m.pem("EC PRIVATE KEY"), "\n", "\r\n  12\t-"), strings.ReplaceAll(m.pem("PRIVATE KEY"), "\n", `\n`),
		m.pem("PRIVATE KEY")[:120], base64.StdEncoding.EncodeToString([]byte(m.pem("EC PARAMETERS") + "\n" + m.pem("EC PRIVATE KEY"))),
	}
	for _, secret := range secrets {
		for _, around := range []string{"§", "Use §.", "-§\n", "X=§ Y", `a\n§\n`, "/a?q=b%3D§&c", "\x1b[1;32m§\x1b[0m", "鍵§です"} {
			assertMasked(t, rules, strings.ReplaceAll(around, "§", secret), strings.ReplaceAll(around, "§", "[secret]"))
		}
	}
}

func TestSecretsAreFoundByTheirSurroundings(t *testing.T) {
	m, rules := newMint(), newRules(t, class(ClassSecret))
	key, word := m.text(20)+"/+7"+m.text(17), m.of("abcdef", 8)
	for _, c := range []struct{ values, texts []string }{
		{[]string{key, m.hex(32)}, []string{
			"[default]\naws_secret_access_key = §\nregion = eu", "export AWS_SECRET_ACCESS_KEY=§", "AWS Secret Access Key: §",
			`{"Credentials":{"SecretAccessKey":"§"}}`, `Found: {"client_secret": "§", "id": 1}`, `Body: "{\"apiKey\":\"§\"}"`,
			"<SecretAccessKey>§</SecretAccessKey>", "/a?access_token=§&page=2", "AccountName=a;AccountKey=§;Suffix=b", "DEPLOY_TOKEN=§",
			"curl -H 'X-Api-Key: §' a", "> Authorization: Basic §\r\n", `{"authorization":"Token §"}`, `["Bearer §"]`, `apiKey := "§"`,
			"db: {user: a, password: §}", "The password: §. Keep it.", `env["API_KEY"] = '§'`, "'api_key' => '§',", `{"a":1,"password":"§`,
			"api_key: § (rotated)", "password: §,\n", "- **Password:** §", "**API key**: `§`",
			`API_KEY: str = "§"`, `const apiKey: string = "§";`, "REDIS_PASS=§", "Uid=a;Pwd=§;", "APP_KEY=§", "gitlab_token: §",
		}},
		{[]string{word + "(2024)", word + ".secret"}, []string{"DB_PASSWORD=§", "docker run -e DB_PASSWORD=§ app"}},
		{[]string{word, word + "1!", "p@" + word, word + "#/:1", "7(" + word, "!%^*~", "pä" + word}, []string{
			"postgres://app:§@db:5432/shop?owner=a@b", "redis://:§@cache", "smtp://a@corp.example:§@mail", `see a:\/\/b:§@c`,
			"DB_PASSWORD=§\nDB_USER=app", "Server=a;Password=§;Database=b", "Password=§;User Id=b", "host=a password=§ dbname=b",
			"mysql --password=§ shop", "[client]\npassword = §\n",
		}},
		{[]string{word, word + " " + word, word + "1!,;x"}, []string{
			"db:\n  password: §\n  user: app", "- password: § # old\r\n", "  12\tpassword: '§'", "a:\n  password: |-\n    §\n  user: app",
			"- name: DB_PASSWORD\n  value: §\n", `[{"name":"DB_PASSWORD","type":"a","value":"§"},{"name":"A","value":"visible"}]`,
			`{"password":"§"}`, "```json\n{\n  \"password\": \"§\"\n}\n```", `Got {"file":"a: 1\npassword: §\nb: 2"}`,
		}},
	} {
		for _, text := range c.texts {
			for _, value := range c.values {
				assertMasked(t, rules, strings.ReplaceAll(text, "§", value), strings.ReplaceAll(text, "§", "[secret]"))
			}
		}
	}
}

func TestSecretsAreFoundBehindTheMarginsOfLines(t *testing.T) {
	word, rules := newMint().of("abcdef", 8), newRules(t, class(ClassSecret))
	texts := []string{"  password: §", "password = §", "- name: DB_PASSWORD\n  value: §"}
	try := func(margins ...string) {
		for _, margin := range margins {
			for _, text := range texts {
				text = margin + strings.ReplaceAll(text, "\n", "\n"+margin)
				assertMasked(t, rules, strings.ReplaceAll(text, "§", word), strings.ReplaceAll(text, "§", "[secret]"))
			}
		}
	}
	try("deploy/app.yaml:12:", "app.yaml-12-", ".env:")
	texts = append(texts, "password: |\n  §\nuser: app")
	try("+", "-", " ", "# ", "    12\t", "  12→", "12: ")
}

func TestPrivateKeysAreFoundInPieces(t *testing.T) {
	m, rules := newMint(), newRules(t, class(ClassSecret))
	lines, commit := strings.Split(m.pem("PRIVATE KEY"), "\n"), m.hex(40)
	header, body, footer := lines[0], strings.Join(lines[1:4], "\n"), lines[len(lines)-1]
	inLog := strings.NewReplacer("\n", "\n2027-01-02T03:11:43.1911066Z [build] INFO ").Replace
	inArray := func(lines ...string) string { return `["` + strings.Join(lines, `\n","`) + `"]` }
	certificate := inArray(strings.Split(m.pem("CERTIFICATE"), "\n")...)

	assertMasked(t, rules, "$ tail key\n"+body+"\n"+footer+"\n"+commit, "$ tail key\n[secret]\n"+commit)
	assertMasked(t, rules, inLog(header+"\n"+body), "[secret]")
	assertMasked(t, rules, inArray(header, lines[1], lines[2], footer, commit), inArray(header, "[secret]", "[secret]", footer, commit))
	assertMasked(t, rules, certificate, certificate)
}

func TestGeneratedPasswordsAreSecretDespiteTheirPunctuation(t *testing.T) {
	m, rules := newMint(), newRules(t, class(ClassSecret))
	for range 500 {
		password := m.text(1) + m.of(textscan.LettersAndDigits+"!#$%&()*+,-./:;<=>?@[]^_{|}~", 18) + m.text(1)
		for _, text := range []string{"DB_PASSWORD=§", `{"password":"§"}`, `password: "§"`, "password: §"} {
			assertMasked(t, rules, strings.ReplaceAll(text, "§", password), strings.ReplaceAll(text, "§", "[secret]"))
		}
	}
}

func TestValuesThatOnlyResembleSecretsArriveUnchanged(t *testing.T) {
	m, rules := newMint(), newRules(t, class(ClassSecret))
	header, _, _ := strings.Cut(m.pem("PRIVATE KEY"), "\n")
	for _, text := range []string{
		m.pem("CERTIFICATE"), m.pem("PUBLIC KEY"), base64.StdEncoding.EncodeToString([]byte(m.pem("CERTIFICATE"))),
		"ssh-ed25519 AAAA" + m.text(64), "A key begins with " + header + ".\n" + m.pem("CERTIFICATE"),
		"api_key: pk_live_" + m.text(24), "NEXT_PUBLIC_API_KEY=" + m.hex(32), "NEXT_PAGE_TOKEN=" + m.text(32),
		`{"nextPageToken":"` + m.text(40) + `","key":"` + m.hex(40) + `","token":"` + m.text(40) + `","secret":"tls-2026"}`,
		inBase64(`{"offset":100,"id":7}`) + "." + m.text(20) + "." + m.text(20), m.text(40) + "-hf_" + m.text(40),
		"ghp_" + strings.Repeat("x", 36), "xoxb-" + "put-the-token-of-your-bot-here", "task-" + m.hex(64), "Bearer authentication-is-required",
		"https://a.example:8443/@ada", "http://[::1]:80/a@b", "ssh://git@a.example:org/repo", "docker://node:alpine@sha256:" + m.hex(64),
		"postgres://app:${PASSWORD}@db", "https://%s:%s@%s", "PWD=/home/ada", "open /etc/passwd: denied", "password_file: /run/db1",
		"password: ${{ secrets.DB }}", "DB_PASSWORD=$DB_PASSWORD", "API_KEY=<your key>", "password: ********", "password:\nuser: app1",
		"password: !Ref Database", "private_key: /etc/tls/a1.pem", "Password: cfg.Password,", "password: string;", "password: str = None",
		`password = os.environ["A"]`, "connect(password=pw, port=1)", `if password == "abc" {`, `input("Password: ") + f("a")`,
		`u := "?password=" + p + "&a"`, `ParamAPIKey = "api_key"`, "Enter the password: it is on the card.", "    password = given\n",
		`{"password":{"type":"string"},"hasPassword":true,"api_key":null,"passwd":"","forgotPassword":"Forgot your password?"}`,
		"def f(password=None):", "secretKey := make([]byte, 32)", "password = base64.b64decode(x)", "  password: Optional[str] = None",
		`{"authorization":"iauth_` + m.text(24) + `"}`, `["password:","abc"]`, `API_KEY=os.getenv("A")`,
		"password: credentials?.password,", "apiKey: process.env.API_KEY!", "password = await hash(p)", `{"@inquirer/password":"^4.0.1"}`,
		"  12\t    password = given", "+\tpassword = given", "a.go:3: cannot check password: connection refused",
	} {
		assertMasked(t, rules, text, text)
	}
}

func TestSecretMembersComposeWithOtherRules(t *testing.T) {
	type list = []raftfsm.Redaction
	secret := class(ClassSecret)
	const in = `{"id":"a-7","password":"ada@corp.example","db_passwd":123456}`
	for want, redactions := range map[string]list{
		`{"id":"a-7","password":"[secret]","db_passwd":"[secret]"}`:      {secret},
		`{"id":"a-7","password":"[email]","db_passwd":123456}`:           {class("email")},
		`{"id":"[hidden]","password":"[secret]","db_passwd":"[secret]"}`: {secret, fields("$.id")},
		`{"id":"a-7","password":"","db_passwd":""}`:                      {secret, withAction(raftfsm.RedactionRemove, secret)},
		"withheld: the message contains email data":                      {secret, withAction(raftfsm.RedactionRefuse, class("email"))},
		`withheld: the message has the field $["password"]`:              {secret, withAction(raftfsm.RedactionRefuse, fields("$.password"))},
	} {
		rules := newRules(t, redactions...)
		if got := textOf(rules.Arguments(jsontext.Value(in))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if strings.HasPrefix(want, "{") {
			result := `{"content":[{"type":"text","text":` + asJSON(in) + `}]}`
			if got := textOf(rules.Result(jsontext.Value(result))); !strings.Contains(got, asJSON(want)) {
				t.Errorf("got %s, want the text %s", got, want)
			}
		}
	}
}

func FuzzSecret(f *testing.F) {
	m, rules := newMint(), newRules(f, class(ClassSecret))
	for _, seed := range []string{
		"a://b:c@d", "password: |\n a", `{"name":"API_KEY","value":"a"}`, "<password>a</password>", `;password='a\`, m.pem("PRIVATE KEY"),
		"%3D" + inBase64(`{"alg":"none"}`) + "..", "Authorization: Bearer a",
	} {
		f.Add(seed)
	}
	key := "ghp_" + m.text(36)
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.ToValidUTF8(text, "")
		got, _, err := rules.Arguments(jsontext.Value(`[` + asJSON(text) + `,` + asJSON(text+" "+key) + `]`))
		if err != nil || !got.IsValid() || strings.HasSuffix(string(got), key+`"]`) {
			t.Fatalf("redacting a key after %q = %s (err %v), want valid JSON without the key", text, got, err)
		}
	})
}
