"use strict";
// A copy button puts its data-copy into the clipboard, and is hidden where scripts do
// not run. Pages without TLS have no clipboard API: there a text box is copied.
async function copy(text, button) {
	if (navigator.clipboard) {
		return navigator.clipboard.writeText(text);
	}
	const box = document.createElement("textarea");
	box.value = text;
	button.after(box);
	box.select();
	const copied = document.execCommand("copy");
	box.remove();
	button.focus();
	if (!copied) {
		throw new Error("not copied");
	}
}
for (const button of document.querySelectorAll("button.copy")) {
	const text = button.textContent, label = button.ariaLabel;
	button.hidden = false;
	button.addEventListener("click", async () => {
		button.textContent = button.ariaLabel = await copy(button.dataset.copy, button).then(() => "Copied", () => "Not copied");
		setTimeout(() => { button.textContent = text; button.ariaLabel = label; }, 1500);
	});
}
