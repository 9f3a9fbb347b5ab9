// Pages work without this. It shows times in the reader's zone, fetches the parts of a page again that change, says
// when the node does not answer, and lets Back work.
"use strict";

const silence = document.getElementById("silence");
let answered = new Date();

const clock = new Intl.DateTimeFormat("en-GB", {
  day: "numeric", month: "short", year: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit", timeZoneName: "short",
});

// localize moves the times of a page from UTC to the reader's zone.
function localize(page) {
  for (const time of page.querySelectorAll("time")) time.textContent = clock.format(new Date(time.dateTime));
  for (const zone of page.querySelectorAll(".zone")) zone.textContent = "your time";
}
localize(document);

// The node is told the offset of each typed time, because summer time changes it. A day counts until its end.
addEventListener("submit", ({ target: form }) => {
  for (const field of form.querySelectorAll("[type=date], [type=datetime-local]")) {
    const time = new Date(field.type === "date" ? field.value + "T24:00" : field.value);
    form.elements[field.name + "-offset"].value = -time.getTimezoneOffset() || "";
  }
});

// No page is cached, so a browser cannot go back to the answer to a form without sending that again. Such a history entry
// therefore becomes the first page, and holds a form that shows the answer again and changes nothing.
const { again } = document.querySelector("main").dataset;
if (again !== undefined) {
  history.replaceState(again, "", again ? "/console/?again" : location.href); // no link leads there: it would keep the state
  addEventListener("pageshow", (e) => e.persisted && location.reload()); // the browser has kept a verdict that may be old
} else if (history.state) {
  const url = new URL(history.state, location.href);
  history.replaceState(null, "");
  const form = Object.assign(document.createElement("form"), { method: "post", action: url.pathname });
  for (const [name, value] of url.searchParams) {
    form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
  }
  document.querySelector("main").replaceChildren(form);
  form.submit(); // before the page has loaded, so the answer replaces this history entry
}

// renew makes an element like a new one. What is the same stays in its place, with the focus, the selection and the scroll position, and is not read out again.
function renew(old, next) {
  if (old.isEqualNode(next)) return;
  if (old.nodeName !== next.nodeName || !old.attributes) {
    old.replaceWith(next);
    return;
  }
  for (const { name } of [...old.attributes]) if (!next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const before = [...old.childNodes], after = [...next.childNodes];
  after.forEach((child, i) => (before[i] ? renew(before[i], child) : old.append(child)));
  before.slice(after.length).forEach((child) => child.remove());
}

// warn says that the page is old, and why.
function warn(why) {
  const text = why + " What you see is from " + answered.toLocaleTimeString() + ".";
  if (silence.hidden || silence.textContent !== text) silence.textContent = text; // screen readers read out each change
  silence.hidden = false;
}

async function refresh(part) {
  const pause = 1000 * part.dataset.refresh;
  if (!document.hidden) {
    try {
      const res = await fetch(part.dataset.from || location.pathname + location.search, { signal: AbortSignal.timeout(5000), headers: { accept: "text/html" } });
      if (res.status === 401) { // the session has ended
        location.reload();
        return;
      }
      const page = new DOMParser().parseFromString(await res.text(), "text/html"), next = page.getElementById(part.id);
      if (res.ok) {
        answered = new Date();
        silence.hidden = true;
        if (!next) return;
        localize(next);
        renew(part, next);
        if (!part.dataset.refresh) return;
      } else {
        warn(page.querySelector("main .notice")?.textContent || "This page cannot be fetched again: status " + res.status + ".");
      }
    } catch {
      warn("This node does not answer. Another one may.");
    }
  }
  setTimeout(refresh, pause, part);
}

for (const part of document.querySelectorAll("[data-refresh]")) setTimeout(refresh, 1000 * part.dataset.refresh, part);

// "/" goes to the first field of the page, as on many sites.
addEventListener("keydown", (e) => {
  if (e.key !== "/" || e.ctrlKey || e.metaKey || e.altKey || e.target.closest("input, textarea, select")) return;
  const field = document.querySelector("main input:not([type=hidden]), main textarea");
  if (field) {
    e.preventDefault();
    field.focus();
  }
});
