// The app's pages. The browser holds only a signed cookie, and runs no script.
import { randomBytes, randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import cookieSession from 'cookie-session';
import { csrfSync } from 'csrf-sync';
import express from 'express';
import helmet from 'helmet';
import { LRUCache } from 'lru-cache';
import { Chat } from './agent.mjs';
import { examples } from './script.mjs';
import { appURL, modelName, port } from './settings.mjs';
import { beginSignIn, finishSignIn, SignInRequired } from './user.mjs';

// The chats live in this process, so a restart signs everyone out.
const chats = new LRUCache({ max: 10_000, ttl: 8 * 60 * 60 * 1000, dispose: (chat) => chat.end() });
const isHTTPS = appURL.protocol === 'https:';

const app = express();
app.set('view engine', 'ejs');
app.set('views', import.meta.dirname);
app.set('trust proxy', 'loopback'); // a proxy on this machine ends TLS
app.use(helmet({ contentSecurityPolicy: { directives: { scriptSrc: ["'none'"], upgradeInsecureRequests: isHTTPS ? [] : null } } }));
app.get('/style.css', (req, res) => res.sendFile('style.css', { root: import.meta.dirname }));
app.use(cookieSession({ name: isHTTPS ? '__Host-chat' : 'chat', keys: [randomBytes(32)], sameSite: 'lax', secure: isHTTPS }));
app.use(express.urlencoded({ limit: '32kb' }));
app.use(csrfSync({ getTokenFromRequest: (req) => req.body?.csrf, size: 32 }).csrfSynchronisedProtection);
app.use((req, res, next) => {
  res.set('Cache-Control', 'no-store');
  req.chat = chats.get(req.session.chatID);
  next();
});

// The agent's returnURL leads here too. The page ignores the query, and asks the gateway what is connected.
app.get('/', async (req, res) => {
  if (!req.chat) return res.render('page');
  res.render('page', { chat: req.chat, accounts: await req.chat.user.accounts(), csrf: req.csrfToken(), examples, modelName });
});

app.get('/login', async (req, res) => {
  const { url, checks } = await beginSignIn();
  req.session.signIn = checks;
  res.redirect(303, url.href);
});

app.get('/callback', async (req, res) => {
  const checks = req.session.signIn;
  if (!checks) return res.status(400).render('page', { problem: 'This sign-in has expired.' });
  delete req.session.signIn;
  try {
    const user = await finishSignIn(new URL(req.originalUrl, appURL), checks);
    signOut(req);
    req.session = { chatID: randomUUID() };
    chats.set(req.session.chatID, new Chat(user));
    res.redirect(303, '/');
  } catch (error) {
    // The description comes from the URL, so it is quoted to keep it from forging lines of the log.
    console.error(`a sign-in failed: ${JSON.stringify(error.error_description ?? error.message)}`);
    res.status(403).render('page', { problem: 'The sign-in was cancelled or refused.' });
  }
});

app.post('/messages', async (req, res) => {
  const { text } = req.body;
  if (req.chat && !req.chat.isBusy && typeof text === 'string' && text.trim()) {
    // A slow run, such as one that waits for an approval, goes on while the page reloads itself.
    await Promise.race([req.chat.answer(text), setTimeout(1000)]);
  }
  res.redirect(303, '/');
});

app.post('/logout', (req, res) => {
  signOut(req);
  res.redirect(303, '/');
});

function signOut(req) {
  chats.delete(req.session.chatID);
  req.session = null;
}

// Express recognizes a handler of errors by its four parameters.
app.use((error, req, res, next) => {
  if (error instanceof SignInRequired) {
    signOut(req);
    return res.status(403).render('page', { problem: error.message });
  }
  if (error.expose) return res.status(error.status).render('page', { problem: `The request was refused: ${error.message}.` });
  console.error(`${req.method} ${req.path} failed: ${error.message}`);
  res.status(502).render('page', { problem: 'Something went wrong. The log of the app says what.' });
});

app.listen(port, '127.0.0.1', (error) => {
  if (error) throw error;
  console.log(`The chat app is at ${appURL}`);
});
