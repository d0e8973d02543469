// An authorization server and identity provider for the tests: oidc-provider with refresh tokens that rotate, whose second use it detects.
//
// node provider.mjs PORT CONFIGURATION, where CONFIGURATION is JSON:
//   issuer    its URL if a proxy is before it, http://127.0.0.1:PORT if it is left out
//   clients   metadata of the clients that are known from the start
//   resources {resource indicator: {scope, audience, accessTokenFormat, accessTokenTTL}}
//   lifetime  of access tokens without a resource and of ID tokens, in seconds; an hour if it is left out
//   trusts, knownAs are for identity assertions: see grants.mjs
//   groups    {subject: the claim groups}
//   verified  whether it vouches for email addresses
//   documents whether clients may be metadata documents instead of registering themselves
// What happens it prints, one line each: "event NAME JSON".
import { generateKeyPairSync } from 'node:crypto';
import Provider from 'oidc-provider';
import { register } from './grants.mjs';

const [port, configuration] = process.argv.slice(2);
const {
  issuer = `http://127.0.0.1:${port}`, clients, resources, documents, lifetime = 3600, trusts, knownAs, groups, verified,
} = JSON.parse(configuration);

const { privateKey: key } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const kid = 'k1';

const provider = new Provider(issuer, {
  clients,
  jwks: { keys: [{ ...key.export({ format: 'jwk' }), kid, alg: 'RS256', use: 'sig' }] },
  ttl: { AccessToken: (ctx, token) => token.resourceServer?.accessTokenTTL ?? lifetime, IdToken: lifetime },
  extraTokenClaims: (ctx) => ctx.actor && { act: { sub: ctx.actor } },
  scopes: ['openid', 'offline_access'],
  claims: { openid: ['sub'], profile: ['name', 'groups'], email: ['email', 'email_verified'] },
  findAccount: (ctx, sub) => ({
    accountId: sub,
    claims: () => ({
      sub, name: `${sub[0].toUpperCase()}${sub.slice(1)} Example`, groups: groups?.[sub],
      email: `${sub}@corp.example`, email_verified: verified,
    }),
  }),
  // Scripts expect the claims of the scopes in the ID token.
  conformIdTokenClaims: false,
  pkce: { required: () => true },
  rotateRefreshToken: true,
  issueRefreshToken: (ctx, client) => client.grantTypeAllowed('refresh_token'),
  expiresWithSession: () => false,
  clientAuthMethods: ['none', 'client_secret_basic', 'client_secret_post', 'private_key_jwt'],
  // The documents are on loopback, where it does not fetch from by itself.
  fetch: (url, { dispatcher, ...options }) => fetch(url, options),
  features: {
    clientCredentials: { enabled: true },
    introspection: { enabled: true, allowedPolicy: () => true },
    clientIdMetadataDocument: { enabled: documents, ack: 'draft-02' },
    registration: { enabled: !documents },
    revocation: { enabled: true },
    resourceIndicators: {
      enabled: true,
      defaultResource: () => undefined,
      getResourceServerInfo: (ctx, resource) => {
        const known = resources[resource];
        if (!known) {
          throw new Error(`no such resource: ${resource}`);
        }
        return known;
      },
    },
  },
});

provider.proxy = !issuer.endsWith(`:${port}`); // then the headers of one are believed
register(provider, { key, kid, resources, trusts, knownAs });

const print = (name, detail) => console.log(`event ${name} ${JSON.stringify(detail)}`);

provider.on('registration_create.success', (ctx, client) => print('registered', { client: client.clientId, auth: client.clientAuthMethod }));
provider.on('grant.success', (ctx) => print('granted', {
  client: ctx.oidc.client.clientId, type: ctx.oidc.params.grant_type, auth: ctx.oidc.client.clientAuthMethod, resource: ctx.oidc.params.resource,
}));
provider.on('grant.error', (ctx, err) => print('refused', {
  client: ctx.oidc.client?.clientId, type: ctx.oidc.params?.grant_type, error: err.error, detail: err.error_detail ?? err.error_description,
}));
provider.on('authorization.error', (ctx, err) => print('refused', { client: ctx.oidc.params?.client_id, error: err.error, detail: err.error_detail ?? err.error_description }));
provider.on('refresh_token.consumed', (token) => print('rotated', { client: token.clientId, user: token.accountId }));
provider.on('grant.revoked', (ctx, grant) => print('revoked', { client: ctx.oidc.client?.clientId, route: ctx.oidc.route, grant }));
provider.on('server_error', (ctx, err) => print('failed', { path: ctx.path, error: String(err) }));

provider.listen(Number(port), '127.0.0.1', () => print('listening', { issuer }));
