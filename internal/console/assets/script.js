// What pages do beyond being read. Every page works without it but for live figures and changes.
"use strict";

const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const one = (selector, root = document) => root.querySelector(selector);
const SVG = "http://www.w3.org/2000/svg";

// Calls `work` now and then every so many milliseconds, while somebody looks at the page.
function whileSeen(work, every) {
  let timer;
  const go = async () => {
    clearTimeout(timer);
    if (document.hidden) return;
    try { await work(); } catch { /* The server is away; the next attempt may find it. */ }
    timer = setTimeout(go, every);
  };
  document.addEventListener("visibilitychange", go);
  go();
}

// Fetches fresh data for `parts`. If that fails, they are marked as out of date, and the banner gives the reason.
async function refresh(url, banner, parts) {
  let problem = "The server did not respond. Run varvectl doctor, or open another member's console.";
  let text;
  try {
    const answer = await fetch(url, { signal: AbortSignal.timeout(10000) });
    const body = await answer.text();
    if (answer.redirected) problem = "The session has expired. Reload the page to sign in.";
    else if (answer.ok) text = body;
    else problem = one(".lead", new DOMParser().parseFromString(body, "text/html"))?.textContent ?? body;
  } catch { /* The banner reports it. */ }
  banner.hidden = text !== undefined;
  banner.textContent = banner.hidden ? "" : `The data below is out of date. ${problem}`;
  for (const part of parts) part.classList.toggle("stale", !banner.hidden);
  return text;
}

// "/" goes to the field for keys.
document.addEventListener("keydown", (event) => {
  const field = one("[data-find]");
  const types = event.target.closest?.("input, textarea, select");
  if (event.key !== "/" || !field || types || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  field.focus();
  field.select();
});

// Parts of the page that show the present are exchanged for those of a new one.
const live = all("[data-live]");
if (live.length) {
  let isFirst = true;
  whileSeen(async () => {
    if (isFirst) { isFirst = false; return; }
    const text = await refresh(location.href, one("[data-stale=page]"), all("[data-live]"));
    if (text === undefined) {
      for (const state of all(".state")) state.textContent = "The cluster's state is unknown";
      return;
    }
    const page = new DOMParser().parseFromString(text, "text/html");
    for (const old of all("[data-live]")) {
      const fresh = one(`[data-live="${old.dataset.live}"]`, page);
      // Whoever is on a link in it is not interrupted.
      if (fresh && fresh.innerHTML !== old.innerHTML && !old.contains(document.activeElement)) old.replaceWith(fresh);
    }
  }, 5000);
}

// --- figures over time ---------------------------------------------------------------------------

// Milliseconds of history in a chart, and the longest interval between samples that is not a gap.
const WINDOW = 300000;
const GAP = 15000;
const short = (n) => n >= 1e6 ? (n / 1e6).toFixed(1) + " M" : n >= 1e4 ? (n / 1e3).toFixed(0) + " k"
  : n >= 100 || n === 0 ? n.toFixed(0) : n.toFixed(1);
const bytes = (n) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (n >= 1024 && unit < units.length - 1) { n /= 1024; unit += 1; }
  return `${n < 10 && unit ? n.toFixed(1) : n.toFixed(0)} ${units[unit]}`;
};
const seconds = (s) => s >= 1 ? `${s.toFixed(1)} s` : s >= 0.001 ? `${(s * 1e3).toFixed(1)} ms` : `${(s * 1e6).toFixed(0)} us`;
const AXES = { calls: (n) => `${short(n)}/s`, times: seconds, sizes: bytes };

// Draws lines that have one value for each interval between `times`. A null value is a gap.
function draw(figure, times, lines, format) {
  const span = Math.max(40000, times.at(-1) - times[0]);
  const x = (time) => (300 * (1 - (times.at(-1) - time) / span)).toFixed(1);
  const most = Math.max(...lines.flat().filter((y) => y !== null), 0) || 1;
  one(".axis.y span", figure).textContent = format(most);
  const clock = (time) => new Date(time).toISOString().slice(11, 19);
  const [from, to] = all(".axis.x span", figure);
  from.textContent = clock(times.at(-1) - span);
  to.textContent = `${clock(times.at(-1))} UTC`;
  const path = (d, name) => {
    const element = document.createElementNS(SVG, "path");
    element.setAttribute("d", d);
    element.setAttribute("class", name);
    return element;
  };
  const trace = (points) => points.map((y, at) => {
    if (y === null) return "";
    const height = (79 - 76 * y / most).toFixed(1);
    // Start at the beginning of the interval, so that a single value is visible.
    const start = (points[at - 1] ?? null) === null ? `M${x(times[at])} ${height}` : "";
    return `${start}L${x(times[at + 1])} ${height}`;
  }).join("");
  one("svg", figure).replaceChildren(path("M0 3H300M0 79H300", "base"), ...lines.map((points, at) => path(trace(points), `s${at + 1}`)).reverse());
}

function figures(root) {
  let samples = [];

  const rate = (name) => samples.slice(1).map((now, at) => {
    const before = samples[at];
    const passed = (now.at - before.at) / 1000;
    // The server restarted, or samples are missing.
    return now[name] < before[name] || passed > GAP / 1000 ? null : (now[name] - before[name]) / passed;
  });
  const mean = (name) => samples.slice(1).map((now, at) => {
    const [a, b] = [samples[at][name], now[name]];
    return a && b && b.count > a.count ? (b.seconds - a.seconds) / (b.count - a.count) : null;
  });
  const last = (line) => line.at(-1) ?? 0;
  const say = (name, text) => { one(`[data-now="${name}"]`, root).textContent = text; };
  // `now`: what the legend says of each line.
  const show = (name, text, unit, lines, now) => {
    const figure = one(`[data-chart="${name}"]`, root);
    one(".figure b", figure).textContent = text;
    one(".figure span", figure).textContent = unit;
    all(".key b", figure).forEach((element, at) => { element.textContent = now[at]; });
    draw(figure, samples.map((sample) => sample.at), lines, AXES[name]);
  };

  whileSeen(async () => {
    const text = await refresh(`${root.dataset.pulse}?after=${samples.at(-1)?.at ?? 0}`, one("[data-stale=charts]"), [root]);
    if (text === undefined) return;
    const fresh = JSON.parse(text);
    const now = fresh.at(-1);
    samples = [...samples.filter((sample) => sample.at < fresh[0].at), ...fresh]
      .filter((sample) => sample.at >= now.at - WINDOW && sample.started === now.started);
    const calls = ["reads", "writes", "others"].map(rate);
    show("calls", short(calls.reduce((sum, line) => sum + last(line), 0)), "per second", calls, calls.map((line) => short(last(line))));
    const times = ["read_times", "write_times", "sync_times"].map(mean);
    const spent = (line) => last(line) ? seconds(last(line)) : "\u2013";
    const writes = last(times[1]);
    show("times", spent(writes ? times[1] : times[0]), writes ? "per write" : "per read", times, times.map(spent));
    const sizes = samples.slice(1);
    show("sizes", bytes(now.used), "in use", [sizes.map((s) => s.used), [], [], sizes.map((s) => s.size)], [bytes(now.used), bytes(now.size)]);
    say("keys", now.keys.toLocaleString("en"));
    say("watchers", now.watchers.toLocaleString("en"));
    say("memory", bytes(now.memory));
    say("cpu", `${(100 * last(rate("cpu"))).toFixed(0)} %`);
    say("failures", now.failures.toLocaleString("en"));
  }, 2000);
}
all("[data-pulse]").forEach(figures);

// --- changes as they happen ----------------------------------------------------------------------

function changes(list) {
  const SHOWN = 200;
  const status = one("[data-status]");
  const pause = one("[data-pause]");
  let waiting = [];
  let isPaused = false;
  let seen = 0;

  const part = (name, text, tag = "span") => {
    const element = document.createElement(tag);
    element.className = name;
    element.textContent = text;
    return element;
  };
  const row = (change) => {
    const item = document.createElement("li");
    const name = part("name mono", change.key, "a");
    name.href = `key?key=${change.link}`;
    if (!change.is_deletion) {
      item.append(part("note n", change.revision), part("what", "put"), name, part("note", change.size));
      item.append(part("preview mono", change.preview));
    } else {
      item.className = "gone";
      item.append(part("note n", change.revision), part("what", "deleted"), name);
    }
    return item;
  };
  const flush = () => {
    list.prepend(...waiting.slice(-SHOWN).reverse().map(row));
    waiting = [];
    while (list.children.length > SHOWN) list.lastChild.remove();
  };
  const tell = () => {
    const held = waiting.length ? `, ${waiting.length.toLocaleString("en")} buffered` : "";
    status.textContent = isPaused ? `Paused${held}` : `Watching. Events received: ${seen.toLocaleString("en")}`;
  };

  pause.addEventListener("click", () => {
    isPaused = !isPaused;
    pause.textContent = isPaused ? "Resume" : "Pause";
    if (!isPaused) flush();
    tell();
  });
  const source = new EventSource(list.dataset.events);
  source.addEventListener("ready", tell);
  source.addEventListener("changes", (event) => {
    const news = JSON.parse(event.data);
    seen += news.length;
    waiting = waiting.concat(news).slice(-10 * SHOWN);
    if (!isPaused) flush();
    tell();
  });
  source.addEventListener("end", (event) => {
    source.close();
    status.textContent = `Watch closed: ${event.data}`;
  });
  source.addEventListener("error", () => { status.textContent = "Connection lost. Reconnecting \u2026"; });
  // Otherwise the browser tells of a connection that broke.
  addEventListener("pagehide", () => source.close());
}
all("[data-events]").forEach(changes);

// --- leases --------------------------------------------------------------------------------------

const long = (s) => s < 120 ? `${s} s` : s < 7200 ? `${Math.floor(s / 60)} min ${s % 60} s`
  : s < 172800 ? `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min` : `${Math.floor(s / 86400)} days`;
const opened = Date.now();
const left = all("[data-left]");
if (left.length) {
  whileSeen(() => {
    const passed = Math.floor((Date.now() - opened) / 1000);
    for (const element of left) {
      const rest = Number(element.dataset.left) - passed;
      if (passed) element.textContent = rest > 0 ? long(rest) : "expired or renewed";
    }
  }, 1000);
}
