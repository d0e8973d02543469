"""A FastMCP server whose OAuthProxy sends users to Gitea. FASTMCP_PORT, GITEA_URL, CLIENT_ID and CLIENT_SECRET configure it."""

import os

import jwt
from fastmcp import FastMCP, settings
from fastmcp.server.auth import OAuthProxy
from fastmcp.server.auth.providers.introspection import IntrospectionTokenVerifier
from fastmcp.server.dependencies import get_access_token

gitea = os.environ["GITEA_URL"] + "/login/oauth"
client_id = os.environ["CLIENT_ID"]
client_secret = os.environ["CLIENT_SECRET"]

proxy = OAuthProxy(
    upstream_authorization_endpoint=f"{gitea}/authorize",
    upstream_token_endpoint=f"{gitea}/access_token",
    upstream_client_id=client_id,
    upstream_client_secret=client_secret,
    token_verifier=IntrospectionTokenVerifier(introspection_url=f"{gitea}/introspect", client_id=client_id, client_secret=client_secret),
    base_url=f"http://127.0.0.1:{settings.port}",
)
mcp = FastMCP("code", auth=proxy)


@mcp.tool
def whoami() -> str:
    """Returns the login of the token's user, and the token's expiry in Unix seconds."""
    access = get_access_token()
    # Gitea has just verified the token, but its introspection omits the expiry.
    expiry = jwt.decode(access.token, options={"verify_signature": False})["exp"]
    return f"{access.claims['username']} {expiry}"


mcp.run(transport="http")
