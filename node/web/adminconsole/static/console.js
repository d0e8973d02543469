// Live regions, copy buttons, suggestions, labels of table cells, the search shortcut and one preference.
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
  return region.querySelector(':focus-visible, details[open]') || !selection.isCollapsed && selection.containsNode(region, true);
}

async function refresh() {
  const response = await fetch(toggle.dataset.source, { headers: { 'Sallyport-Live': '1' }, signal: AbortSignal.timeout(10 * every) });
  if (response.redirected) return location.assign(response.url); // the session has ended
  if (!response.ok) throw new Error(`status ${response.status}`);
  const next = new DOMParser().parseFromString(await response.text(), 'text/html');
  enhance(next);
  for (const region of document.querySelectorAll('[data-live]')) {
    const fresh = next.getElementById(region.id);
    if (paused || !fresh || fresh.isEqualNode(region) || inUse(region)) continue;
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
    const response = await fetch(button.formAction, { method: 'POST', body: new URLSearchParams(new FormData(event.target)) });
    if (response.redirected) return location.assign(response.url); // the session has ended
    const next = new DOMParser().parseFromString(await response.text(), 'text/html');
    region.replaceChildren(...next.getElementById(region.id)?.childNodes ?? next.querySelectorAll('[role=alert]'));
    for (const input of event.target.querySelectorAll('input[id]')) input.value ||= next.getElementById(input.id)?.value ?? '';
  } catch (error) {
    region.textContent = `The request failed: ${error.message}`;
  } finally {
    button.disabled = false;
  }
});

// An input with data-suggest takes the choices for its text from that page, because no page can hold a whole directory.
async function suggest(input) {
  const text = input.value;
  const response = await fetch(`${input.dataset.suggest}&${new URLSearchParams({ [input.name]: text })}`);
  const choices = new DOMParser().parseFromString(await response.text(), 'text/html').getElementById(input.list.id);
  if (choices && input.value === text && !choices.isEqualNode(input.list)) input.list.replaceChildren(...choices.children);
}

let suggesting;
document.addEventListener('input', ({ target }) => {
  if (!target.dataset.suggest) return;
  clearTimeout(suggesting);
  suggesting = setTimeout(() => suggest(target).catch(() => {}), 250); // after a failure, a name can still be typed in full
});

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
