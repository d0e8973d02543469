// The app's settings come from the environment. README.md describes them.
function required(name) {
  if (!process.env[name]) throw new Error(`${name} is not set: see README.md, or try the app with "npm run demo"`);
  return process.env[name];
}

export const appURL = new URL(required('APP_URL'));
export const port = Number(process.env.PORT || appURL.port || 8080);
export const issuer = new URL(required('OIDC_ISSUER'));
export const clientID = required('OIDC_CLIENT_ID');
export const clientSecret = required('OIDC_CLIENT_SECRET');
export const gateway = new URL(required('SALLYPORT_ADDR'));
export const agentName = process.env.SALLYPORT_AGENT || 'Chat';
export const agentToken = required('SALLYPORT_TOKEN');
export const modelName = process.env.MODEL;
