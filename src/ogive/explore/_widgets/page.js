// The browser's half of page.py. It runs once in a page, however many explorers that shows.
// It runs as an inline handler, where a bare URL would mean document.URL.
if (!window.ogivePage) {
  window.ogivePage = true;
  const NAMED = "ogive-named-";
  const all = (selector) => document.querySelectorAll(`.ogive-explore ${selector}`);
  const set = (element, key, value) => element.getAttribute(key) === `${value}` || element.setAttribute(key, value);

  function nameControls() {
    for (const widget of all(`[class*=${NAMED}]`)) {
      const name = decodeURIComponent([...widget.classList].find((c) => c.startsWith(NAMED)).slice(NAMED.length));
      if (widget.matches("img")) set(widget, "alt", name);
      const parts = widget.querySelectorAll("input, select, [role=slider], .leaflet-container, .progress");
      parts.forEach((part, k) => set(part, "aria-label", parts.length === 2 ? `${name}, ${["from", "to"][k]}` : name));
    }
    all(".widget-play button").forEach((button, k) => set(button, "aria-label", ["Play", "Stop", "Repeat"][k % 3]));
    for (const map of all(".leaflet-container")) set(map, "role", "application");
    for (const bar of all(".progress")) set(bar, "role", "progressbar");
    for (const icon of all(":is(button i, .leaflet-container svg)")) set(icon, "aria-hidden", true);
    for (const readout of all(".widget-readout")) {
      set(readout, "role", "textbox");
      set(readout, "aria-label", `${readout.parentNode.querySelector("[role=slider]")?.ariaLabel}, as a number`);
    }
    for (const button of all(".widget-toggle-button")) set(button, "aria-pressed", button.matches(".mod-active"));
    for (const header of all(".jupyter-widget-Collapse-header")) {
      set(header, "role", "button");
      set(header, "tabindex", 0);
      set(header, "aria-expanded", header.parentNode.matches(".jupyter-widget-Collapse-open"));
    }
    for (const status of all(".ogive-status")) set(status, "role", "status");
  }

  function deliver({ action, name, content }) {
    const bytes = Uint8Array.from(atob(content), (letter) => letter.charCodeAt(0));
    const link = document.createElement("a");
    if (action === "Open") {
      // A report may come from someone else: the sandbox keeps its scripts away from this server.
      const frame = document.createElement("iframe");
      Object.assign(frame, { sandbox: "", title: name, srcdoc: new TextDecoder().decode(bytes) });
      frame.style = "position: fixed; inset: 0; width: 100%; height: 100%; border: 0";
      const page = ["<!doctype html><meta charset=utf-8><title>ogive report</title>", frame.outerHTML];
      link.href = window.URL.createObjectURL(new Blob(page, { type: "text/html" }));
      link.target = "_blank";
    } else {
      const file = new Blob([bytes], { type: "application/octet-stream" });
      Object.assign(link, { download: name, href: window.URL.createObjectURL(file) });
      setTimeout(() => window.URL.revokeObjectURL(link.href), 60000);
    }
    link.click();
  }

  function deliverNewFiles() {
    for (const { dataset } of document.querySelectorAll(".widget-html [data-ogive-file]")) {
      // Remembered beyond a reload, after which JupyterLab shows the same link again.
      if (sessionStorage.getItem(dataset.ogiveFile)) continue;
      sessionStorage.setItem(dataset.ogiveFile, "delivered");
      deliver(dataset);
    }
  }

  function writeAddress() {
    const [view] = all("[data-ogive-view]");
    if (!view || !document.body.dataset.voila) return; // the address of JupyterLab is its own
    const query = new URLSearchParams(view.dataset.ogiveView);
    const token = new URLSearchParams(location.search).get("token");
    if (token) query.set("token", token);
    if (location.search !== `?${query}`) history.replaceState(null, "", `?${query}`);
  }

  function clickCentre(map) {
    map.scrollIntoView({ block: "nearest" });
    const box = map.getBoundingClientRect();
    const [clientX, clientY] = [box.x + box.width / 2, box.y + box.height / 2];
    const click = new MouseEvent("click", { clientX, clientY, bubbles: true });
    document.elementFromPoint(clientX, clientY).dispatchEvent(click);
  }

  function pressed(event) {
    if (!["Enter", " "].includes(event.key) || !event.target.closest?.(".ogive-explore")) return;
    if (event.target.matches(".leaflet-container")) clickCentre(event.target);
    else if (event.target.matches(".jupyter-widget-Collapse-header")) event.target.click();
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  function clicked(event) {
    const link = event.target.closest?.(".widget-html [data-ogive-file]");
    if (link) {
      event.preventDefault();
      deliver(link.dataset);
    }
    // After Next, Tab leads to the first control of the new step.
    const pages = event.target.closest?.(".ogive-next")?.closest(".ogive-explore").querySelector(".widget-tab-contents");
    if (pages) {
      pages.tabIndex = -1;
      pages.focus({ preventScroll: true });
    }
  }

  // Leaflet measures a map only when the window is resized, but a map also shrinks to make room for a result.
  const sizes = new WeakMap();
  const resizing = new ResizeObserver((entries) => {
    for (const { target, contentRect } of entries) {
      const [before, now] = [sizes.get(target), contentRect.width * contentRect.height];
      sizes.set(target, now);
      if (before && now && before !== now) setTimeout(() => window.dispatchEvent(new Event("resize")));
    }
  });

  let pending = null;
  function update() {
    pending ??= setTimeout(() => {
      pending = null;
      nameControls();
      for (const map of all(".leaflet-container")) if (!sizes.has(map)) resizing.observe(map);
      deliverNewFiles();
      writeAddress();
    }, 50);
  }

  window.addEventListener("keydown", pressed, true);
  window.addEventListener("click", clicked, true);
  new MutationObserver(update).observe(document.body, { subtree: true, childList: true, attributeFilter: ["class"] });
  update();
}
