"""A FastMCP server whose OAuthProxy sends users to Gitea. FASTMCP_PORT, GITEA_URL, CLIENT_ID and CLIENT_SECRET configure it."""

import hashlib
import os

import jwt
from fastmcp import FastMCP, settings
from fastmcp.server.auth import OAuthProxy
from fastmcp.server.auth.providers.introspection import IntrospectionTokenVerifier
from fastmcp.server.dependencies import get_access_token

gitea = os.environ["GITEA_URL"] + "/login/oauth"
client_id = os.environ["CLIENT_ID"]
client_secret = os.environ["CLIENT_SECRET"]


class ReportingProxy(OAuthProxy):
    """Prints a digest of each refresh token that a client presents, valid or not."""

    async def load_refresh_token(self, client, refresh_token):
        digest = hashlib.sha256(refresh_token.encode()).hexdigest()
        print(f"refresh token {digest} from {client.redirect_uris[0]}", flush=True)
        return await super().load_refresh_token(client, refresh_token)


proxy = ReportingProxy(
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
