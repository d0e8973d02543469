// A user signs in at the identity provider. The app then trades their ID token for a token with which its agent acts for them.
import * as oidc from 'openid-client';
import { agentName, agentToken, appURL, clientID, clientSecret, gateway, issuer } from './settings.mjs';

// The token must still be valid when a call has waited for its approval, which takes up to 20 seconds by default.
const renewalMargin = 30_000;

const provider = await oidc.discovery(issuer, clientID, {}, oidc.ClientSecretBasic(clientSecret), {
  execute: issuer.hostname === '127.0.0.1' ? [oidc.allowInsecureRequests] : [], // the demo's provider has no TLS
});
const sallyport = await oidc.discovery(gateway, agentName, {}, oidc.ClientSecretBasic(agentToken), { algorithm: 'oauth2' });

// SignInRequired means that the app can no longer act for the user.
export class SignInRequired extends Error {}

// beginSignIn returns the address of the provider's page, and the values that finishSignIn checks. Keep those in the browser's session.
export async function beginSignIn() {
  const checks = { pkceCodeVerifier: oidc.randomPKCECodeVerifier(), expectedState: oidc.randomState(), expectedNonce: oidc.randomNonce() };
  const url = oidc.buildAuthorizationUrl(provider, {
    redirect_uri: new URL('/callback', appURL).href,
    scope: 'openid profile email offline_access',
    state: checks.expectedState,
    nonce: checks.expectedNonce,
    code_challenge: await oidc.calculatePKCECodeChallenge(checks.pkceCodeVerifier),
    code_challenge_method: 'S256',
  });
  return { url, checks };
}

export async function finishSignIn(callbackURL, checks) {
  const signIn = await oidc.authorizationCodeGrant(provider, callbackURL, checks);
  return new User(signIn, await trade(signIn.id_token));
}

// trade makes a token exchange (RFC 8693) at the gateway.
async function trade(idToken) {
  const traded = await oidc.genericGrantRequest(sallyport, 'urn:ietf:params:oauth:grant-type:token-exchange', {
    subject_token: idToken,
    subject_token_type: 'urn:ietf:params:oauth:token-type:id_token',
  });
  return { token: traded.access_token, renewAt: Date.now() + traded.expires_in * 1000 - renewalMargin };
}

// User holds one sign-in. Its tokens reach neither the browser nor the model.
class User {
  #refreshToken;
  #access;
  #renewal;

  constructor(signIn, access) {
    this.name = signIn.claims().name ?? signIn.claims().sub;
    this.#refreshToken = signIn.refresh_token;
    this.#access = access;
  }

  // token returns a valid token for the gateway. Concurrent callers share a renewal, because a refresh token may work only once.
  async token() {
    if (Date.now() >= this.#access.renewAt) {
      this.#renewal ??= this.#renew().finally(() => (this.#renewal = undefined));
      await this.#renewal;
    }
    return this.#access.token;
  }

  async #renew() {
    if (!this.#refreshToken) throw new SignInRequired('Your sign-in has expired.');
    try {
      const signIn = await oidc.refreshTokenGrant(provider, this.#refreshToken);
      this.#refreshToken = signIn.refresh_token ?? this.#refreshToken;
      this.#access = await trade(signIn.id_token);
    } catch (error) {
      // Status 400 is a refusal. After an outage, the next request tries again.
      throw error.status === 400 ? new SignInRequired('Your sign-in has ended.', { cause: error }) : error;
    }
  }

  // accounts returns {upstream, connected, url} for each server at which the user needs an account of their own.
  async accounts() {
    const headers = { Authorization: `Bearer ${await this.token()}` };
    const response = await fetch(new URL('/v1/whoami', gateway), { headers, signal: AbortSignal.timeout(30_000) });
    if (response.status === 401) throw new SignInRequired('Your access has ended.');
    if (!response.ok) throw new Error(`the gateway answered /v1/whoami with status ${response.status}`);
    return (await response.json()).accounts;
  }
}
