// Package interop tests real nodes against MCP software written by others:
//
//   - the MCP conformance suite, both as a client and as a server,
//   - the client of the official Go SDK, over HTTP/3,
//   - the client and the server of the official TypeScript SDK, compared with a direct connection,
//   - the MCP Inspector, VS Code and mcp-remote,
//   - Playwright's MCP server, during a rolling restart behind a load balancer,
//   - agent frameworks, with a stub model, and
//   - coding agents through which a user signs in.
//
// Some tests kill one of three nodes while they run. In others, a real OpenID provider (oidc-provider, LemonLDAP::NG or Gitea) signs users
// in, and they connect accounts there, at FastMCP or at better-auth.
// Others use emulators of Okta, Microsoft, Google and AWS, and real rsyslog, logrotate, Vault, HAProxy, nginx and Caddy.
// The tests need Node.js 24 and the build tag interop; run them with make test-interop.
//
// # After a change to sessions, streams or lists
//
// Seeded scripts (differential/steps.mjs) of the TypeScript SDK's client run directly, at /mcp/SERVER and at /mcp. Client and server must
// see the same, apart from the differences in docs/reference/mcp.md. Run more seeds, also of the model of lists in node/gateway:
//
//	DIFFERENTIAL_SEEDS=1-100 make test-interop ARGS='-run AsItDoesDirectly'
//	CONVERGE_SEQUENCES=10000 make test PACKAGES=./node/gateway ARGS='-run Converge -failfast'
//
// A failed script is printed as DIFFERENTIAL_STEPS. To shorten it, set that variable to some of the steps.
//
// # After a change to links, streams or sign-in
//
// A user's workday runs in VS Code and through mcp-remote. This skips the step that waits five minutes for a token to expire:
//
//	make test-interop ARGS='-run Workday -skip /expiry'
//
// # Pictures
//
// This renews the manual's pictures of the console:
//
//	PICTURES=$PWD/docs/images make test-interop
//
// For the README's console-overview.png, leave make demo running, sign in as Grace, and take a screenshot of Overview that is 1280 pixels
// wide. Its charts gain a bar each minute.
package interop
