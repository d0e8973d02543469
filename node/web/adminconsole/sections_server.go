package adminconsole

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// credentialSections has the fields of a server's credential. A form shows only those that the credential's grant accepts.
func credentialSections() []formSection {
	secretValue := input("value", "Value", "")
	return []formSection{{
		id: "credential", title: "Credential", canCreate: true,
		introduction: "This is how the gateway proves to the server that it may call. Callers never see it.",
		captions: []caption{
			input("credential.grant", "Kind of credential", "Choosing another kind removes the settings that it does not use.").
				byDefault("none").choosing(
				"none", "None", "static", "An API key", "client_credentials", "One OAuth client for all callers",
				"authorization_code", "OAuth accounts that people connect", "token_exchange", "Each person's sign-in, exchanged for a token",
				"jwt_bearer_obo", "Each person's sign-in, exchanged at Microsoft Entra ID",
				"id_jag", "Each person's sign-in, exchanged by Cross App Access",
				"assertion", "Only the gateway's signed statement of who calls", "aws_sigv4", "An AWS signature",
				"google_id_token", "A Google service account"),
			input("credential.header.name", "Header", "The header that carries the key, such as Authorization."),
			input("credential.header.value", "Complete header value", "Include any scheme, such as `Bearer`."),
			input("credential.eachUser", "Each person enters their own key", "Name the header, and give it no value."),
			input("credential.issuer", "Authorization server",
				"Its issuer URL. Without this and a token URL, the gateway asks the server which one to use."),
			input("credential.clientID", "Client id",
				"The id of the client that you have registered. For people's accounts, leave it empty to let the gateway register itself."),
			input("credential.clientSecret", "Client secret", "A public client has none."),
			input("credential.scopes", "Scopes", ""),
			input("credential.authorizeURL", "Sign-in URL", "Only if the authorization server publishes no metadata. It needs a token URL."),
			input("credential.tokenURL", "Token URL",
				"Only in the place of the authorization server. For AWS and Google, it replaces the URL of the Security Token Service."),
			input("credential.audience", "Audience", "For whom tokens are requested. For Cross App Access, the server's authorization server."),
			input("credential.aws.region", "AWS region", ""),
			input("credential.aws.service", "AWS service", ""),
			input("credential.aws.role", "AWS role", "The ARN of the role to assume. For an access key, fill in the client id and secret instead."),
			input("credential.google.serviceAccount", "Google service account", ""),
			input("credential.google.provider", "Workload identity provider", ""),
			listOf("credential.headers", "More secret headers", "They are sent with every call.", "header", input("name", "Name", ""), secretValue),
			listOf("credential.query", "Keys in URL parameters", "For a server that takes its key as in `?api_key=…`.", "parameter",
				input("name", "Name", ""), secretValue),
			listOf("credential.path", "Keys in the URL's path", "Write `{NAME}` in the server's URL where each key belongs.", "key",
				input("name", "Name", ""), secretValue),
		},
	}, {
		id: "account", title: "Connected accounts", isRare: true,
		introduction: "Either each person connects their own account, or an administrator connects one for all permitted callers, such as bots.",
		appliesTo: func(r manifest.Resource) bool {
			return r.(*manifest.Upstream).Spec.Credential.Grant == "authorization_code"
		},
		captions: []caption{
			input("credential.shared", "All callers share one account",
				"Accounts that are connected now stop working. None becomes the shared one."),
			allowServiceCaption(),
		},
	}, {
		id: "oauth", title: "OAuth details", isRare: true,
		introduction: "Most authorization servers need none of these. The vendor's documentation says if yours does.",
		captions: []caption{
			clientAuthCaption("credential."),
			parametersCaption("credential.authorizeParams", "Extra parameters of the sign-in", "Google needs `access_type` with `offline`."),
			input("credential.resource", "Resource", ""),
			input("credential.omitResource", "Send no resource parameter", "Some authorization servers reject it."),
			input("credential.registration", "How the gateway registers itself", "This applies only without a client id.").
				choosing("document", "With a Client ID Metadata Document", "dynamic", "By dynamic client registration"),
			input("credential.allowSilentPKCE", "Accept PKCE that is not announced", ""),
			input("credential.revocationURL", "Revocation URL", ""),
			reuseCaption("credential."),
			input("credential.keepAlive", "Longest time without a refresh", ""),
			input("credential.tokenHeader.name", "Header for access tokens", "The default is Authorization, with the scheme Bearer."),
			input("credential.tokenHeader.scheme", "Word before the token", ""),
			input("credential.google.iamURL", "URL of Google's IAM service", ""),
		},
	}, {
		id: "exchange", title: "Token exchange", isRare: true,
		introduction: "The gateway exchanges a token from each person's sign-in for one that the server accepts.",
		captions: []caption{
			input("credential.subjectToken", "Token to exchange", "The default is the access token.").
				choosing("access_token", "The access token", "id_token", "The ID token"),
			input("credential.subjectTokenType", "Declared type of that token", ""),
			parametersCaption("credential.tokenParams", "Extra parameters of the exchange", "To omit `requested_token_type`, add it with no value."),
			input("credential.actor", "Name the gateway as the actor", ""),
			input("credential.presentedToken", "Exchange the token that the caller sent",
				"The authorization server then receives tokens that are valid at the gateway. Only owners may choose this."),
		},
	}, {
		id: "client-key", title: "Private key of the client", isRare: true, captions: clientKeyCaptions("credential."),
	}, {
		id: "assertion", title: "Caller's identity", isRare: true,
		captions: []caption{
			input("credential.assertion", "Tell the server who is calling",
				"Each call carries a signed statement in the header `Sallyport-Assertion`. This needs the admin role security."),
			input("credential.assertion.claims", "Also tell it", "The statement always has the ids of the agent and the person.").
				choosing("email", "The person's email address", "groups", "The person's groups"),
			input("credential.assertion.groups", "Only these groups", "A `*` matches any text. The default is all groups.").picking(pickGroups),
		},
	}}
}

func allowServiceCaption() caption {
	return input("allowService", "Share it even if it holds personal data", "All callers then reach the data of one account or key.")
}

func serverSections() []formSection {
	return []formSection{{
		id: "limits", title: "Limits", captions: limitCaptions("limits."),
		introduction: "These limits count the calls of all callers together. An empty field means no limit.",
	}, {
		id: "listing", title: "Visibility",
		introduction: "Everybody who signs in sees a listed server in the catalogue. Empty all fields to show it only to those who may use it.",
		captions: []caption{
			input("listing.summary", "Summary", "What the server is for, in one line. The catalogue needs it."),
			input("listing.title", "Title", "The name under which people know the server."),
			input("listing.owner", "Run by", ""),
			input("listing.request", "Link to ask for access", ""),
		},
	}, {
		id: "pin", title: "Review of tools",
		introduction: "A server can change what its tools tell a model at any time. You can review such changes first.",
		captions: []caption{input("pin", "Refuse changed tools until they are accepted",
			"New tools pass at first. Once you have accepted the tools on the server's page, new ones must be accepted too.")},
	}, {
		id: "connection", title: "Address and timeout",
		captions: []caption{
			input("url", "URL", "The MCP endpoint, or the base of a REST API. Values in its query are secrets, and are shown as `[hidden]`."),
			input("timeout", "Time to wait for a response", ""),
			input("regions", "Only from regions", ""),
			insecureCaption(),
		},
	}, {
		id: "tool-limits", title: "Limits for single tools",
		captions: []caption{mapOf("toolLimits", "Tools", "", "tool", "Name or pattern", limitCaptions("")...)},
	}, {
		id: "data", title: "Personal data", isRare: true,
		captions: []caption{
			input("userData", "The server holds personal data", "A credential that all callers share is then refused."),
			allowServiceCaption(),
			input("actAsUser", "Refuse agents that act for no person", "Every call then has a person who answers for it."),
		},
	}, {
		id: "recording", title: "Recorded calls", isRare: true,
		introduction: "Auditors can read recorded calls, and people are told so in their list of servers. This needs the admin role security.",
		captions: []caption{
			input("record", "What to record", "The audit log keeps the arguments and results of these calls.").
				choosing("", "Nothing", "failures", "Failed tool calls", "calls", "All tool calls"),
			input("recordUntil", "Record until", "A duration such as `8h`, or a time such as `2027-02-01T15:00:00Z`. Empty means no end."),
		},
	}, {
		id: "headers", title: "Other headers", isRare: true,
		captions: []caption{
			mapOf("plainHeaders", "Fixed headers that are no secrets", "", "header", "Name", input("", "Value", "")),
			input("passHeaders", "Callers' headers to pass on", ""),
		},
	}, {
		id: "certificates", title: "Certificates", isRare: true,
		captions: []caption{
			privateCACaption(),
			input("clientCert", "The gateway's client certificate", "").multiline(),
			input("clientKey", "Key of the client certificate", "In PEM.").multiline(),
		},
	}, {
		id: "availability", title: "Health checks and outages", isRare: true,
		captions: []caption{
			input("probe", "Check the server's health", "With a client certificate, the gateway checks only while calls fail.").
				choosing("idle", "After 15 minutes without a call", "never", "Only while calls keep failing"),
			input("sessionState", "State in the server's sessions", "An example is a browser's open page, or a selected project.").
				byDefault("kept").choosing("kept", "Keep it, and tell the app if it is lost", "none", "The server has none"),
			input("compression", "Compress results", "Compression saves traffic between the server, the nodes and apps.").
				byDefault("auto").choosing("auto", "Where possible", "off", "Never"),
			onStaleCaption("The default is the cluster's setting, or `refuse` if the server holds personal data."),
		},
	}}
}
