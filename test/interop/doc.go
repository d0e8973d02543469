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
// The tests need Node.js 24 and the build tag interop; run them with make test-interop.
package interop
