// @ts-check
// Opens dialogs, tracks the selection, and shows times in the reader's zone. Texts only ever go into `textContent` and `value`.

const times = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });

function localiseTimes() {
  for (const time of document.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    if (!Number.isNaN(date.getTime())) time.textContent = times.format(date);
  }
}

/** @returns {HTMLInputElement[]} the checkboxes of the entries */
function checkboxes() {
  return [...document.querySelectorAll("input")].filter((input) => input.dataset.item !== undefined);
}

function showSelection() {
  const count = checkboxes().filter((box) => box.checked).length;
  for (const label of document.querySelectorAll("[data-selection]")) label.textContent = count === 1 ? "1 item" : `${count} items`;
  document.getElementById("selection")?.toggleAttribute("hidden", count === 0);
}

/** @param {string} id */
function openDialog(id) {
  const dialog = document.getElementById(id);
  if (!(dialog instanceof HTMLDialogElement)) return;
  dialog.showModal();
  const name = dialog.querySelector("input[name=name]");
  // The extension usually stays.
  if (name instanceof HTMLInputElement) name.setSelectionRange(0, name.value.lastIndexOf(".") > 0 ? name.value.lastIndexOf(".") : name.value.length);
}

/** @param {HTMLElement} button */
async function copyLink(button) {
  const field = button.previousElementSibling;
  if (!(field instanceof HTMLInputElement)) return;
  field.select();
  await navigator.clipboard.writeText(field.value);
  button.textContent = "Copied";
}

document.addEventListener("click", (event) => {
  const control = event.target instanceof Element ? event.target.closest("button, a") : null;
  if (!(control instanceof HTMLElement)) return;
  const { open, close, copy, back } = control.dataset;
  if (open !== undefined) openDialog(open);
  if (close !== undefined) control.closest("dialog")?.close();
  if (copy !== undefined) copyLink(control);
  if (back !== undefined && document.referrer) {
    event.preventDefault();
    history.back();
  }
});

document.addEventListener("change", ({ target }) => {
  if (target instanceof HTMLInputElement && target.dataset.all !== undefined) {
    for (const box of checkboxes()) box.checked = target.checked;
  }
  showSelection();
});

document.addEventListener("formdata", (event) => {
  if (!(event.target instanceof Element) || !event.target.closest("dialog[id$=-selected]")) return;
  for (const box of checkboxes().filter((box) => box.checked)) {
    /** @type {FormDataEvent} */ (event).formData.append("item", box.dataset.item ?? "");
  }
}, true);

document.addEventListener("refreshed", localiseTimes);
localiseTimes();
showSelection();
// A reload should not repeat the notice about the previous action.
if (location.search.startsWith("?done=")) history.replaceState(null, "", location.pathname);
