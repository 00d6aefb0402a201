"use strict";
(() => {
	const get = id => document.getElementById(id);
	const live = get("live"), stale = get("stale"), outcome = get("outcome"), dialog = get("ask"), form = dialog.querySelector("form");
	const tokenForm = get("token"), forget = get("forget");
	const key = "signpost-admin-token", every = 2000, slowest = 30000, patience = 15000;
	let token = "", timer, refreshing = false, seen = new Date(), pending = null;
	try { token = sessionStorage.getItem(key) || ""; } catch { /* without storage, the token lasts until the page is reloaded */ }
	document.documentElement.classList.add("scripted");

	const setToken = text => {
		token = text;
		try { text ? sessionStorage.setItem(key, text) : sessionStorage.removeItem(key); } catch { /* as above */ }
	};
	const show = (place, text, kind) => {
		place.textContent = text;
		place.className = "note " + kind;
		place.hidden = !text;
	};
	// named replaces the peer IDs in text with the names that the page shows for them, except in a command.
	const named = text => text.replace(/(?<!signpost [a-z -]+)\b(12D3KooW|16Uiu2HA|Qm)[0-9A-Za-z]{38,}\b/g, id =>
		live.querySelector(`tr[data-node="${id}"] .name, a[title="${id}"]`)?.textContent ?? id.slice(0, 4) + "…" + id.slice(-6));
	const say = (text, bad) => show(outcome, named(text), bad ? "bad" : "ok");
	const ask = (url, options) => fetch(url, {
		...options, cache: "no-store", credentials: "omit", redirect: "error",
		headers: token ? {Authorization: "Bearer " + token} : {}, signal: AbortSignal.timeout(patience),
	});

	// morph updates the element old to match now, and keeps unchanged nodes. Elements with
	// a data-key are matched by key instead of by position, so an open menu stays with its
	// indexer. Open details elements and typed input are preserved.
	const morph = (old, now) => {
		const keeps = name => name === "open" && old.nodeName === "DETAILS" || name === "data-read";
		for (const {name} of [...old.attributes]) if (!now.hasAttribute(name) && !keeps(name)) old.removeAttribute(name);
		for (const {name, value} of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
		const keyed = new Map([...old.children].filter(e => e.dataset.key).map(e => [e.dataset.key, e]));
		let at = old.firstChild;
		for (const n of [...now.childNodes]) {
			const name = n.dataset?.key;
			let o = at && !at.dataset?.key && at.nodeName === n.nodeName ? at : null;
			if (name) o = keyed.get(name);
			if (!o) { old.insertBefore(n, at); continue; }
			if (o === at) at = at.nextSibling;
			else old.insertBefore(o, at);
			if (n.nodeType === Node.ELEMENT_NODE) morph(o, n);
			else if (o.data !== n.data) o.data = n.data;
		}
		while (at) {
			const next = at.nextSibling;
			at.remove();
			at = next;
		}
	};
	const replace = now => {
		const at = document.activeElement;
		morph(live, now);
		if (at !== document.activeElement && live.contains(at)) at.focus({preventScroll: true});
	};
	const access = () => {
		if (!tokenForm) return;
		const operates = live.dataset.access === "operate";
		tokenForm.hidden = operates;
		forget.hidden = !operates;
	};
	const refresh = async () => {
		const url = new URL(location.href);
		url.searchParams.set("part", "live");
		try {
			const answer = await ask(url);
			if (answer.status === 401 && token) {
				setToken("");
				say("The token was refused.", true);
				return refresh();
			}
			if (!answer.ok) throw new Error("status " + answer.status);
			const now = new DOMParser().parseFromString(await answer.text(), "text/html").getElementById("live");
			if (!now) throw new Error("the response has no live section");
			replace(now);
			access();
			seen = new Date();
			stale.hidden = true;
		} catch {
			stale.textContent = "The assigner has not responded since " + seen.toISOString().slice(11, 19) + " UTC. This page may be out of date.";
			stale.hidden = false;
		}
	};
	const tick = async () => {
		clearTimeout(timer);
		if (refreshing) return;
		refreshing = true;
		const began = performance.now();
		if (!document.hidden) await refresh();
		refreshing = false;
		timer = setTimeout(tick, Math.min(Math.max(every, 4 * (performance.now() - began)), slowest));
	};

	// undo returns the action that reverses the given one, or the same action if there is none.
	const undo = does => does.replace(/^(PUT|DELETE) (.*\/)(drain|freeze|unfreeze)(?=\?)/, (_, method, path, what) =>
		(what === "drain" && method === "PUT" ? "DELETE " : "PUT ") + path + ({freeze: "unfreeze", unfreeze: "freeze"}[what] ?? what))
		.replace(/(rebalance\?on=)(true|false)/, (_, path, on) => path + (on === "false"));

	// request performs an action. With dry, it only checks whether the action would succeed.
	const request = async ({does, field}, reason, value, dry) => {
		const [method, path] = does.split(" "), url = new URL("." + path, location.href);
		url.searchParams.set("by", "the pool page");
		if (reason) url.searchParams.set("reason", reason);
		if (dry) url.searchParams.set("dry-run", "true");
		if (field && field !== "body") url.searchParams.set(field, value);
		try {
			const answer = await ask(url, {method, body: field === "body" ? value : undefined});
			const text = await answer.text();
			if (!answer.ok) return {text: text.trim() || "status " + answer.status};
			const done = JSON.parse(text);
			return {ok: true, text: done.Text + (done.Note ? " (" + done.Note + ")" : "")};
		} catch {
			return {text: "the assigner did not respond, so the outcome is unknown"};
		}
	};
	const act = async (asked, reason, value) => {
		const done = await request(asked, reason, value);
		say(done.ok ? done.text : "Failed: " + done.text, !done.ok);
		const button = (text, does) => {
			const b = document.createElement("button");
			b.type = "button";
			b.textContent = text;
			b.addEventListener("click", does);
			outcome.append(" ", b);
		};
		const back = undo(asked.does);
		if (done.ok && back !== asked.does) button("Undo", () => act({does: back}, "undone", ""));
		button("Close", () => say("", false));
		tick();
	};
	const open = async b => {
		const asked = pending = {does: b.dataset.do, field: b.dataset.field}, yes = get("yes"), checked = get("checked");
		form.reset();
		get("question").textContent = b.dataset.ask;
		get("field").hidden = !pending.field;
		form.value.required = Boolean(pending.field) && pending.field !== "name";
		get("fieldlabel").textContent = b.dataset.label || "";
		yes.textContent = b.textContent;
		yes.className = b.classList.contains("danger") ? "danger" : "main";
		yes.disabled = b.classList.contains("danger") || b.dataset.do.startsWith("PUT /signpost/v1/pool/drain?");
		checked.hidden = true;
		dialog.returnValue = "";
		dialog.showModal();
		if (!yes.disabled) return;
		const would = await request(asked, "", "", true);
		if (asked !== pending) return;
		yes.disabled = !would.ok;
		show(checked, named(would.ok ? would.text : "This would be refused: " + would.text), would.ok ? "calm" : "warn");
	};
	const closeMenus = but => document.querySelectorAll("details.menu[open]").forEach(m => {
		if (m === but) return;
		if (m.contains(document.activeElement)) m.querySelector("summary").focus();
		m.open = false;
	});
	document.addEventListener("click", e => {
		closeMenus(e.target.closest("details.menu"));
		const b = e.target.closest("button[data-do]");
		if (b && !b.disabled) open(b);
	});
	document.addEventListener("keydown", e => {
		if (e.key === "Escape" && !dialog.open) closeMenus();
	});

	// While the pointer is over a chart, the chart shows the value and time at that point instead of its maximum.
	const write = (value, unit) => {
		const short = n => String(+n.toPrecision(2));
		if (unit === "%") return +value.toFixed(1) + " %";
		if (unit === "s") return value < 1 ? short(1000 * value) + " ms" : value < 120 ? short(value) + " s" : value < 7200 ? short(value / 60) + " min" : short(value / 3600) + " h";
		const power = value < 1000 ? 0 : Math.min(Math.floor(Math.log10(value) / 3), 4);
		return short(value / 1000 ** power) + ["", " k", " M", " G", " T"][power];
	};
	const valueAt = (path, x) => {
		let at = 0, y = 0;
		for (const [, move, a, b] of path.matchAll(/([MLlh])(-?\d+)(?: ?(-?\d+))?/g)) {
			if (move === "M") [at, y] = [+a, +b];
			else if (move === "h") at += +a;
			else [at, y] = [at + +a, y + +b];
			if (at === x) return (99 - y) / 98;
		}
	};
	document.addEventListener("pointermove", e => {
		const chart = e.target.closest?.("figure.spark");
		for (const f of live.querySelectorAll("figure.spark[data-read]")) if (f !== chart) delete f.dataset.read;
		if (!chart) return;
		const svg = chart.querySelector("svg"), box = svg.getBoundingClientRect(), last = svg.viewBox.baseVal.width;
		const x = Math.min(Math.max(Math.round((e.clientX - box.left) / box.width * last), 0), last);
		const part = valueAt(svg.querySelector("path").getAttribute("d"), x);
		const when = new Date(Date.now() - (last - x) / last * chart.dataset.over * 1000).toISOString().slice(11, 16);
		chart.dataset.read = when + " UTC: " + (part === undefined ? "no data" : write(part * chart.dataset.top, chart.dataset.unit));
	});
	dialog.addEventListener("close", () => {
		const asked = pending;
		pending = null;
		if (dialog.returnValue === "yes" && asked) act(asked, form.reason.value.trim(), form.value.value.trim());
		closeMenus();
	});
	if (tokenForm) {
		tokenForm.addEventListener("submit", e => {
			e.preventDefault();
			setToken(tokenForm.token.value.trim());
			tokenForm.reset();
			say("", false);
			tick();
		});
		forget.querySelector("button").addEventListener("click", () => { setToken(""); tick(); });
		tokenForm.hidden = false;
	}
	document.addEventListener("visibilitychange", () => { if (!document.hidden) tick(); });
	tick();
})();
