// The web app that webapp.mjs bundles and opens: the official SDK in a page, with its sign-in in a popup.
import { UnauthorizedError } from '@modelcontextprotocol/sdk/client/auth.js';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';

const redirectUrl = `${location.origin}/callback.html`;
const saved = {};
const authProvider = {
  redirectUrl,
  clientMetadata: { client_name: 'Chat', redirect_uris: [redirectUrl], token_endpoint_auth_method: 'none' },
  clientInformation: () => saved.client,
  saveClientInformation(client) { saved.client = client; },
  tokens: () => saved.tokens,
  saveTokens(tokens) { saved.tokens = tokens; },
  codeVerifier: () => saved.verifier,
  saveCodeVerifier(verifier) { saved.verifier = verifier; },
  redirectToAuthorization: (url) => window.openPopup(url),
};

window.openPopup = (url) => { window.popup = window.open(url, '_blank', 'popup'); };

// signIn returns once callback.html has sent the code from the popup, and the client has connected with its new token.
window.signIn = async (endpoint) => {
  const newTransport = () => new StreamableHTTPClientTransport(new URL(endpoint), { authProvider });
  const newClient = () => new Client({ name: 'chat', version: '1' }, { capabilities: { elicitation: { url: {} } } });
  const message = new Promise((resolve) => { window.onmessage = resolve; });
  const refused = newTransport();
  await newClient().connect(refused).catch((error) => {
    if (!(error instanceof UnauthorizedError)) throw error;
  });
  await refused.finishAuth(new URLSearchParams((await message).data).get('code'));
  window.client = newClient();
  await window.client.connect(newTransport());
};
