// Adds what is nice to have: every page works without this file.
"use strict";

// A button beside each command that copies it, and the local time of a moment for a mouse that rests on it.
function complete(part) {
  for (const code of part.querySelectorAll(".command code")) {
    const button = Object.assign(document.createElement("button"), { type: "button", textContent: "Copy" });
    button.addEventListener("click", async () => {
      try {
        await navigator.clipboard.writeText(code.textContent);
        button.textContent = "Copied";
      } catch { // some browsers refuse this: select the command, so that the visitor can copy it
        getSelection().selectAllChildren(code);
        button.textContent = "Press Ctrl-C to copy";
      }
      setTimeout(() => { button.textContent = "Copy"; }, 1500);
    });
    code.before(button);
  }
  for (const time of part.querySelectorAll("time[datetime]")) time.title = `${new Date(time.dateTime).toLocaleString()} here`;
}
complete(document);

// Phones have no mouse that could rest on a time, so the footer compares UTC with the visitor's clock.
const ahead = -new Date().getTimezoneOffset() / 60;
const zone = document.querySelector(".zone");
if (zone && ahead) zone.textContent += `; your local time is ${Math.abs(ahead)} h ${ahead > 0 ? "ahead" : "behind"}`;

// The address in the address bar keeps its meaning, also after the next backup.
const permanent = document.querySelector("link[rel=canonical]");
if (permanent) history.replaceState(null, "", permanent.href + location.hash);

// A page about the present stays up to date while it is visible, unless the visitor is working with it. The slower the answer
// comes, the longer is the pause: the source is busy for 2 % of the time at most.
const main = document.querySelector("main[data-follows]");
let isTouched = false;
async function follow() {
  const begun = Date.now();
  const isBusy = () => isTouched || main.querySelector(":focus-visible, details[open]") || !getSelection().isCollapsed;
  if (!document.hidden && !isBusy()) {
    const answer = await fetch(location.href).catch(() => null);
    if (answer?.status === 202) return follow();
    const fresh = answer?.ok && new DOMParser().parseFromString(await answer.text(), "text/html");
    main.toggleAttribute("data-stale", !fresh);
    for (const name of fresh && !isBusy() ? ["main", ".when", "footer [data-read]"] : []) {
      const [old, found] = [document.querySelector(name), fresh.querySelector(name)];
      if (!old || !found) continue;
      complete(found);
      if (found.dataset.read) old.dataset.read = found.dataset.read;
      else if (old.innerHTML !== found.innerHTML && !old.matches(":focus-within")) old.replaceChildren(...found.childNodes);
    }
  }
  setTimeout(follow, Math.max(5000, 50 * (Date.now() - begun)));
}
main?.addEventListener("input", () => { isTouched = true; });
if (main) setTimeout(follow, 5000);

// `/` goes to the search, as in many programs.
document.addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input, select, textarea");
  if (event.key === "/" && !isTyping && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    document.getElementById("q")?.focus();
  }
});

// The flags on the ruler can be dragged. The arrow keys go to the previous and the next backup or write.
document.querySelectorAll(".slide").forEach((form, number) => {
  const slider = form.querySelector("[type=range]");
  const flag = document.querySelectorAll(".scale .moment")[number];
  const text = document.querySelectorAll(".when b")[number];
  const [begin, end] = [Number(form.dataset.begin), Number(form.dataset.end)];
  const open = (place) => {
    const query = new URLSearchParams(new FormData(form));
    query.set("place", place);
    sessionStorage.setItem("moved", slider.id); // the next page gives it the focus again, also after a page that waits
    location.assign(`?${query}`);
  };
  form.hidden = false;
  if (sessionStorage.getItem("moved") === slider.id) {
    sessionStorage.removeItem("moved");
    slider.focus({ preventScroll: true });
  }
  slider.addEventListener("input", () => {
    const value = begin + (end - begin) * slider.value;
    flag.setAttribute("x", `${slider.value * 100}%`);
    text.textContent = "times" in form.dataset
      ? new Date(value * 1000).toUTCString().slice(0, 22) + " UTC" : `revision ${Math.round(value).toLocaleString("en")}`;
  });
  slider.addEventListener("change", () => open(slider.value));
  slider.addEventListener("keydown", (event) => {
    const place = { ArrowLeft: "prev", ArrowDown: "prev", ArrowRight: "next", ArrowUp: "next" }[event.key];
    if (place) {
      event.preventDefault();
      open(place);
    }
  });
});
