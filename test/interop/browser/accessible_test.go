//go:build long

package browser_test

// complaints is a script that returns the accessibility problems of a page: labels, headings, contrast and width.
const complaints = `(() => {
  const wrong = [];
  const shown = e => e.checkVisibility({checkVisibilityCSS: true}) && e.getClientRects().length > 0;
  const name = e => (e.getAttribute("aria-label") || [...(e.labels || [])].map(l => l.innerText).join(" ") || e.innerText || e.getAttribute("alt") || "").trim();
  const say = (what, e) => wrong.push(what + ": " + e.outerHTML.slice(0, 120));

  if (!document.documentElement.lang) wrong.push("the page has no language");
  for (const e of document.querySelectorAll("input:not([type=hidden]), select, textarea, button, a, summary")) {
    if (shown(e) && !name(e)) say("no label", e);
    if (e.tabIndex > 0) say("the order of focus is not that of the page", e);
  }
  for (const e of document.querySelectorAll("img:not([alt])")) say("no text for a picture", e);

  let level = 0;
  for (const e of document.querySelectorAll("h1, h2, h3, h4")) {
    if (!shown(e)) continue;
    const next = +e.tagName[1];
    if (next > level + 1 || next === 1 && level > 0) say("a heading of the wrong level", e);
    level = next;
  }
  if (level === 0) wrong.push("no heading");

  // Contrast as in WCAG 2: at least 4.5, or 3 for large text.
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", {willReadFrequently: true});
  const colour = css => {
    canvas.clearRect(0, 0, 1, 1);
    canvas.fillStyle = css;
    canvas.fillRect(0, 0, 1, 1);
    return canvas.getImageData(0, 0, 1, 1).data;
  };
  const light = rgb => {
    const [r, g, b] = [...rgb].slice(0, 3).map(v => (v /= 255) <= .03928 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4);
    return .2126 * r + .7152 * g + .0722 * b;
  };
  const ground = e => {
    for (; e; e = e.parentElement) {
      const c = colour(getComputedStyle(e).backgroundColor);
      if (c[3] === 255) return c;
    }
    return colour("Canvas");
  };
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const e = texts.currentNode.parentElement;
    if (!texts.currentNode.data.trim() || !shown(e) || e.closest("svg, script, datalist, option")) continue;
    const style = getComputedStyle(e), size = parseFloat(style.fontSize);
    const [a, b] = [light(colour(style.color)), light(ground(e))].sort((x, y) => y - x);
    const ratio = (a + .05) / (b + .05);
    if (ratio < (size >= 24 || size >= 18.6 && style.fontWeight >= 700 ? 3 : 4.5)) say("contrast " + ratio.toFixed(1), e);
  }
  if (document.documentElement.scrollWidth > innerWidth) wrong.push("the page is wider than the screen");
  return wrong;
})()`

// unseenFocus is a script that focuses each control in turn, and returns those without a visible outline.
const unseenFocus = `[...document.querySelectorAll("a, button, input:not([type=hidden]), select, summary")].filter(e => {
  if (!e.checkVisibility({checkVisibilityCSS: true})) return false;
  e.focus({focusVisible: true});
  const style = getComputedStyle(e);
  return document.activeElement === e && (style.outlineStyle === "none" || parseFloat(style.outlineWidth) < 2);
}).map(e => e.outerHTML.slice(0, 120))`
