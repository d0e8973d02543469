// Live regions, dialogs, copy buttons, suggestions, labels of table cells, the search shortcut and one preference.
// Every page works without this script.
const every = 3000;
const toggle = document.getElementById('live');
const status = document.getElementById('live-status');
let paused = false;

// enhance shows the copy buttons, and labels cells for phones, where a table has no header row. An empty label hides an empty cell.
function enhance(page) {
  for (const button of page.querySelectorAll('[data-copy]')) button.hidden = !navigator.clipboard;
  for (const cell of page.querySelectorAll('.cards td:not([colspan])')) {
    const heading = cell.closest('table').tHead.rows[0].cells[cell.cellIndex]?.textContent.trim();
    if (!cell.textContent.trim() && !cell.querySelector('svg, input, meter')) cell.dataset.label = '';
    else if (heading && heading !== 'Actions') cell.dataset.label = heading;
    if (/^\s*([\d.,]+|–)( m?s)?\s*$/.test(cell.textContent)) cell.classList.add('figure');
  }
}

// Replacing a region would lose the keyboard focus, a text selection or an open confirmation in it.
function inUse(region) {
  const selection = getSelection();
  return region.querySelector(':focus-visible, details[open], dialog[open]') || !selection.isCollapsed && selection.containsNode(region, true);
}

// Every rendering of a form has a new one-time value, which is no reason to replace it.
function isUnchanged(region, fresh) {
  const [before, after] = [region, fresh].map((node) => node.outerHTML.replaceAll(/name="once" value="[^"]*"/g, ''));
  return before === after;
}

async function refresh() {
  const response = await fetch(toggle.dataset.source, { headers: { 'Sallyport-Live': '1' }, signal: AbortSignal.timeout(10 * every) });
  if (response.redirected) return location.assign(response.url); // the session has ended
  if (!response.ok) throw new Error(`status ${response.status}`);
  const next = new DOMParser().parseFromString(await response.text(), 'text/html');
  enhance(next);
  for (const region of document.querySelectorAll('[data-live]')) {
    const fresh = next.getElementById(region.id);
    if (paused || !fresh || isUnchanged(region, fresh) || inUse(region)) continue;
    const offsets = [...region.querySelectorAll('.scroll')].map((table) => table.scrollLeft);
    region.replaceWith(fresh);
    fresh.querySelectorAll('.scroll').forEach((table, i) => { table.scrollLeft = offsets[i] ?? 0; });
  }
}

async function poll() {
  let problem = '';
  if (!paused && !document.hidden) await refresh().catch((error) => { problem = `Not up to date: ${error.message}`; });
  if (status.textContent !== problem) status.textContent = problem;
  setTimeout(poll, every);
}

if (toggle && document.querySelector('[data-live]')) {
  toggle.hidden = false;
  toggle.addEventListener('click', () => {
    paused = !paused;
    toggle.textContent = paused ? 'Resume live updates' : 'Pause live updates';
  });
  setTimeout(poll, every);
}

document.addEventListener('click', async ({ target }) => {
  if (!target.matches('[data-copy]')) return;
  const copying = navigator.clipboard.writeText(target.previousElementSibling.textContent);
  target.textContent = await copying.then(() => 'Copied', () => 'Select the text to copy it');
  setTimeout(() => { target.textContent = 'Copy'; }, every);
});

// A button with data-update replaces only that region, and fills empty inputs. The form thus keeps its secrets, which no page contains.
document.addEventListener('submit', async (event) => {
  const button = event.submitter;
  const region = document.getElementById(button?.dataset.update);
  if (!region) return;
  event.preventDefault();
  button.disabled = true;
  try {
    const fields = new FormData(event.target);
    const body = event.target.enctype === 'multipart/form-data' ? fields : new URLSearchParams(fields);
    const response = await fetch(button.formAction, { method: 'POST', body });
    if (response.redirected) return location.assign(response.url); // the session has ended
    const next = new DOMParser().parseFromString(await response.text(), 'text/html');
    document.querySelector('main > [role=alert]')?.remove(); // it was about an earlier attempt
    for (const old of event.target.querySelectorAll('.mistakes')) old.replaceChildren(...next.getElementById(old.id)?.childNodes ?? []);
    region.replaceChildren(...next.getElementById(region.id)?.childNodes ?? next.querySelectorAll('[role=alert]'));
    for (const input of event.target.querySelectorAll('input[id]:not([type=checkbox], [type=file])')) input.value ||= next.getElementById(input.id)?.value ?? '';
  } catch (error) {
    region.textContent = `The request failed: ${error.message}`;
  } finally {
    button.disabled = false;
  }
});

// The gateway acts once on a double click, but the browser would show only the second response, which has no token or result.
const lastSent = new WeakMap();
document.addEventListener('submit', (event) => {
  if (event.defaultPrevented || !event.target.querySelector('[name=once]')) return;
  if (event.timeStamp - lastSent.get(event.target) < every) event.preventDefault();
  else lastSent.set(event.target, event.timeStamp);
});

// A revocation has no one-time value, so a reload of its result would also end what was issued or connected since.
const onReload = document.querySelector('[data-on-reload]');
if (onReload) history.replaceState(null, '', onReload.href);

// Browsers open and close dialogs by themselves, except those from before 2026.
if (!('command' in HTMLButtonElement.prototype)) {
  document.addEventListener('click', ({ target }) => {
    const button = target.closest('[commandfor]');
    const dialog = document.getElementById(button?.getAttribute('commandfor'));
    if (dialog?.open) dialog.close();
    else dialog?.showModal();
  });
}

// A form with data-ask leads to a page with a question. This shows that question in a dialog instead.
async function askInDialog(form, button) {
  const response = await fetch(`${form.action}?${new URLSearchParams(new FormData(form))}`);
  const next = new DOMParser().parseFromString(await response.text(), 'text/html');
  const question = next.getElementById('question');
  if (!question) return form.submit(); // the page says what has gone wrong
  const dialog = document.createElement('dialog');
  const title = Object.assign(document.createElement('h2'), { id: 'question-title', textContent: next.querySelector('h1').textContent });
  const cancel = Object.assign(document.createElement('button'), { type: 'button', className: 'plain', textContent: 'Cancel' });
  cancel.autofocus = true;
  cancel.addEventListener('click', () => dialog.close());
  question.querySelector('[data-cancel]').replaceWith(cancel);
  dialog.setAttribute('aria-labelledby', title.id);
  dialog.append(title, question);
  dialog.addEventListener('close', () => {
    dialog.remove();
    button.focus();
  });
  document.querySelector('main').append(dialog);
  dialog.showModal();
}

document.addEventListener('submit', async (event) => {
  const form = event.target;
  if (!form.matches('[data-ask]')) return;
  event.preventDefault();
  if (form.ariaBusy) return;
  form.ariaBusy = 'true';
  await askInDialog(form, event.submitter).catch(() => form.submit());
  form.ariaBusy = null;
});

// An input takes the choices for its text from the page in data-suggest, because no page can hold a whole directory. If that attribute is
// on the form, all of its inputs send their text as "search".
async function suggest(input) {
  const text = input.value;
  const query = new URLSearchParams({ [input.dataset.suggest ? input.name : 'search']: text });
  const response = await fetch(`${input.closest('[data-suggest]').dataset.suggest}&${query}`);
  const choices = new DOMParser().parseFromString(await response.text(), 'text/html').getElementById(input.list.id);
  if (choices && input.value === text && !choices.isEqualNode(input.list)) input.list.replaceChildren(...choices.children);
}

let suggesting;
document.addEventListener('input', ({ target }) => {
  if (target.matches('[data-repeat]') && target.value) { // a list of names always ends with an empty input
    target.after(Object.assign(target.cloneNode(), { value: '' }));
    delete target.dataset.repeat;
  }
  if (!target.list || !target.closest('[data-suggest]')) return;
  clearTimeout(suggesting);
  suggesting = setTimeout(() => suggest(target).catch(() => {}), 250); // after a failure, a name can still be typed in full
});

// The forms for a server's credential show only the fields that the chosen grant accepts. The console ignores the others.
function showFieldsOfGrant() {
  const chosen = document.querySelector('[name="credential.grant"], [name=grant]:checked');
  for (const control of chosen?.form.querySelectorAll('[data-grants]') ?? []) {
    control.hidden = !control.dataset.grants.split(' ').includes(chosen.dataset.grant ?? chosen.value);
  }
}
document.addEventListener('change', showFieldsOfGrant);
showFieldsOfGrant();

document.addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.ctrlKey || event.metaKey || event.target.matches('input, textarea, select')) return;
  event.preventDefault();
  document.getElementById('find')?.focus();
});

enhance(document);

// The style sheet shows ids and exact times while this box is ticked. The browser remembers the choice.
const exact = document.getElementById('exact');
if (exact) {
  exact.checked = localStorage.getItem('exact') === 'true';
  exact.addEventListener('change', () => localStorage.setItem('exact', exact.checked));
}
