// Uses the console's settings forms and dialogs at a running demo. console_test.go starts it. The steps build on each other.
import assert from 'node:assert/strict';
import { assertNoFindings, control, fill, input, inspect, page, press, sees, step, unfold } from './console_browser.mjs';

const dialog = page.getByRole('dialog');
const focused = () => page.evaluate(() => document.activeElement.textContent.trim());

async function previewAndApply() {
  await press('Preview');
  await press('Apply');
}

step('Grace signs in', async () => {
  await page.goto('/console/');
  await press('Sign in with your account');
  await press('Agree as Grace');
  await control('Confirm').press('Enter');
  await sees('role owner');
});

step('a rule with a limit and an approval is written, and its mistake is shown at its field', async () => {
  await page.goto('/console/resources/roles');
  await press('New role');
  await fill({ 'Name': 'leads', 'Add to People': 'corp#grace' });
  await page.getByLabel('Add to People').last().fill('corp#ada');
  await previewAndApply();
  await sees(/People: Grace.*, Ada/);
  await page.goto('/console/policies');
  await inspect('policies');
  await press('Write rules');
  await fill({ Name: 'refunds' });
  await unfold('Add a rule');
  await fill({ 'Add to Agents': 'FinanceAgent', 'Tools': 'accounting/query_ledger', 'Needs approval by': 'leads' });
  const limits = page.getByRole('group', { name: 'Limits on arguments' });
  await limits.getByText('Add an argument').press('Enter');
  await fill({ 'Name of the argument': 'limit', 'At most': 'many' }, limits);
  await press('Preview');
  assert.equal(await input('At most').getAttribute('aria-invalid'), 'true');
  await inspect('rule-mistake');
  await fill({ 'At most': '50' });
  await press('Preview');
  await inspect('rule-preview');
  await press('Apply');
  await sees('if limit is at most 50, with approval by the role leads');
});

step('a check, a team and a tool set are created', async () => {
  await page.goto('/console/resources/checks');
  await press('New check');
  await fill({ 'Name': 'scanner', 'URL of the service': 'http://127.0.0.1:9/check', 'Only report what the service decides': true });
  await previewAndApply();
  await page.goto('/console/resources/teams');
  await press('New team');
  await fill({ 'Name': 'finance', 'Add to Members': 'corp#user:ada', 'Names that it owns': 'finance-*' });
  await previewAndApply();
  await page.goto('/console/toolset');
  await fill({ Name: 'books' });
  await unfold('accounting');
  await page.getByLabel('All of accounting').check();
  await previewAndApply();
});

step('every form of every kind of resource changes nothing if it is sent as it is', async () => {
  const inspected = new Set();
  for (const address of [
    'upstreams/show?name=accounting', 'upstreams/show?name=calendar', 'agents/show?name=FinanceAgent', 'providers/show?name=corp',
    'settings?', 'resources/policies/show?name=refunds', 'resources/roles/show?name=leads', 'resources/teams/show?name=finance',
    'resources/checks/show?name=scanner', 'resources/redactions/show?name=support-no-pii', 'toolset?name=books',
  ]) {
    await page.goto(`/console/${address}`);
    if (await page.getByText('More settings').count()) await unfold('More settings');
    await inspect(address.replace(/\W+/g, '-'));
    for (const form of await page.locator('a[href*="/configure?name="]').evaluateAll((links) => links.map((a) => a.href))) {
      const section = new URL(form).searchParams.get('section');
      await page.goto(form);
      if (!inspected.has(section) && !section.endsWith('-labels')) await inspect(`form-${section}`);
      inspected.add(section);
      await press('Preview');
      await sees('This changes nothing.');
    }
  }
  assert.ok(inspected.size > 45, `only these forms were found: ${[...inspected]}`);
});

step('a dialog moves no button, takes the focus, and closes with Escape and Cancel', async () => {
  await page.goto('/console/configure?section=owner&name=FinanceAgent');
  await fill({ 'Responsible person': 'corp#ben' });
  await previewAndApply();
  await page.goto('/console/users/show?id=corp%23ben');
  await inspect('person');
  const suspend = page.getByRole('button', { name: 'Suspend and block sign-in' }).first();
  const places = () => page.locator('main > .bar > :is(a, button)').evaluateAll((all) => all.map((e) => e.getBoundingClientRect().toJSON()));
  const before = await places();
  for (const close of [() => page.keyboard.press('Escape'), () => control('Cancel', dialog).click()]) {
    await suspend.press('Enter');
    await sees('They own the agent FinanceAgent', dialog);
    assert.ok(await dialog.evaluate((e) => e.matches(':modal')));
    assert.equal(await focused(), 'Cancel');
    assert.deepEqual(await places(), before);
    await close();
    await dialog.waitFor({ state: 'hidden' });
    assert.match(await focused(), /^Suspend and block sign-in/);
  }
  await page.goto('/console/users');
  await inspect('users');
  await page.getByRole('row', { name: 'Ben Okafor' }).getByRole('button', { name: 'Suspend' }).click();
  await inspect('suspend');
  await press('Suspend and block sign-in', dialog);
  await sees('Agents that they own', page.locator('main').filter({ hasNotText: 'yet to confirm' }));
  await inspect('suspended');
});

step('deleting a server says in a dialog what goes with it', async () => {
  await page.goto('/console/upstreams/show?name=crm');
  await control('Delete server').press('Enter');
  await sees('Delete the server crm?', dialog);
  assert.equal(await focused(), 'Cancel');
  await page.keyboard.press('Escape');
  await page.locator('#question').waitFor({ state: 'detached' });
  assert.equal(await focused(), 'Delete server');
  await page.keyboard.press('Enter');
  await sees('destroys permanently', dialog);
  await inspect('delete');
  await press('Delete server', dialog);
  await sees('Server crm is deleted.');
  await inspect('servers');
});

assertNoFindings();
