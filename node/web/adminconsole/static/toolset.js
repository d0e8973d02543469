// The filter and the counts in the form of a tool set. A box that the filter hides is still sent, so filtering loses no tick.
const servers = [...document.querySelectorAll('[data-server]')];
const filter = document.getElementById('narrow');

function narrow() {
  const words = filter.value.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = (text) => words.every((word) => text.toLowerCase().includes(word));
  for (const server of servers) {
    const tools = [...server.querySelectorAll('.some label')];
    for (const tool of tools) tool.hidden = !matches(`${server.dataset.server}/${tool.querySelector('code').textContent}`);
    server.hidden = !matches(server.dataset.server) && tools.every((tool) => tool.hidden);
    server.open = words.length > 0;
  }
  document.getElementById('no-match').hidden = servers.some((server) => !server.hidden);
}

function count() {
  for (const server of servers) server.querySelector('[data-count]').textContent = server.querySelectorAll('.some :checked').length;
}

filter.parentElement.hidden = false;
filter.addEventListener('input', narrow);
filter.addEventListener('keydown', (event) => event.key === 'Enter' && event.preventDefault());
filter.form.addEventListener('change', count);
addEventListener('pageshow', count); // the browser restores the ticks when the user goes back
