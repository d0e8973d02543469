// The checks of layout and accessibility that browser tests run on a page.
import { readFileSync } from 'node:fs';

// layoutFaults runs in the page. It names what scrolls sideways, and the words that are broken across lines although they fit on one.
export function layoutFaults() {
  const faults = [document.documentElement, ...document.querySelectorAll('main *:not(input, select, textarea)')]
    .filter((e) => e.scrollWidth > e.clientWidth + 1 && (!e.parentElement || getComputedStyle(e).overflowX === 'auto'))
    .map((e) => `scrolls sideways: ${e.cloneNode().outerHTML} ${e.textContent.trim().slice(0, 40)}`);
  const texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const element = texts.currentNode.parentElement;
    if (element.closest('pre') || !element.checkVisibility()) continue;
    for (const word of texts.currentNode.data.matchAll(/\b[a-z]{2,20}\b/gi)) {
      const range = new Range();
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      const lines = new Set([...range.getClientRects()].filter((box) => box.width > 0).map((box) => box.top));
      if (lines.size > 1) faults.push(`broken word: ${word[0]}`);
    }
  }
  return faults;
}

// accessibilityFaults returns the violations that axe finds.
export function accessibilityFaults(page) {
  return page.evaluate(`${readFileSync('node_modules/axe-core/axe.min.js', 'utf8')};
    axe.run({ preload: false, resultTypes: ['violations'] }).then(({ violations }) => violations.map((v) => v.id + ' ' + v.nodes[0].html))`);
}
