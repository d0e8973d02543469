// Verifies an identity assertion as the manual shows. Prints its claims, or the code of the refusal.
import { createRemoteJWKSet, jwtVerify } from "jose";

const [issuer, audience] = process.argv.slice(2);
const { jwks_uri } = await (await fetch(`${issuer}/.well-known/openid-configuration`)).json();
const keys = createRemoteJWKSet(new URL(jwks_uri), { timeoutDuration: 60_000 });
try {
  const { payload } = await jwtVerify(process.env.ASSERTION, keys, { issuer, audience, algorithms: ["ES256"] });
  console.log(`sub=${payload.sub} act=${payload.act.sub} lifetime=${payload.exp - payload.iat}`);
} catch (error) {
  console.log(`${error.code} ${error.claim ?? ""}`.trim());
}
