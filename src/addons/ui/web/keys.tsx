/**
 * Keyboard shortcuts. Each shortcut acts on a visible element: a link or button with `data-key`, or a row
 * with `data-row`. A shortcut can therefore do nothing that a click cannot.
 */
import { Fragment } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Dialog } from "./dialog.tsx";
import { fleetHref } from "./route.ts";

const shortcuts = [
  ["j k", "next row, previous row"],
  ["Enter", "open the row"],
  ["/", "find"],
  ["t l s", "overview, logs, shell"],
  ["+ -", "scale"],
  ["r", "restart"],
  ["Esc", "back to the fleet"],
  ["Shift+Tab", "leave the shell"],
  ["?", "show this help"],
] as const;

/**
 * The localStorage key that turns off single-key shortcuts. Users of speech input need that setting, because
 * dictated words would trigger the shortcuts.
 */
const disabledStorageKey = "muster.keys-off";

export function Keys() {
  const [isShown, setShown] = useState(false);
  const [isOn, setOn] = useState(localStorage.getItem(disabledStorageKey) === null);
  useEffect(() => {
    if (!isOn) {
      localStorage.setItem(disabledStorageKey, "true");
      return undefined;
    }
    localStorage.removeItem(disabledStorageKey);
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, [isOn]);
  return (
    <>
      <button type="button" class="keys" data-key="?" onClick={() => setShown(true)}>
        Keys
      </button>
      {isShown && (
        <Dialog title="Keys" onClose={() => setShown(false)}>
          <dl>
            {shortcuts.map(([keys, meaning]) => (
              <Fragment key={keys}>
                <dt>
                  <kbd>{keys}</kbd>
                </dt>
                <dd>{meaning}</dd>
              </Fragment>
            ))}
          </dl>
          <form method="dialog" class="buttons">
            <button type="button" onClick={() => setOn(!isOn)}>
              {isOn ? "Turn shortcuts off" : "Turn shortcuts on"}
            </button>
            <button class="do" autofocus>
              Close
            </button>
          </form>
        </Dialog>
      )}
    </>
  );
}

function onKey(event: KeyboardEvent): void {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || !(target instanceof HTMLElement)) return;
  if (target.closest("dialog, textarea, select") !== null) return;
  if (target instanceof HTMLInputElement ? inFind(target, key) : onPage(key)) event.preventDefault();
}

/**
 * Handles a key in the search field, and returns whether the key was handled. The browser itself clears the
 * field on the first Esc.
 */
function inFind(field: HTMLInputElement, key: string): boolean {
  if (key !== "Enter" && key !== "ArrowDown" && !(key === "Escape" && field.value === "")) return false;
  (all("[data-row]")[0] ?? all("h1")[0])?.focus();
  return true;
}

function onPage(key: string): boolean {
  if (key === "j" || key === "k") {
    const rows = all("[data-row]");
    const at = rows.findIndex((row) => row === document.activeElement);
    rows[at < 0 ? 0 : at + (key === "j" ? 1 : -1)]?.focus();
  } else if (key === "/") all("input[type=search]")[0]?.focus();
  else if (key === "Escape") location.hash = fleetHref;
  else {
    const pressed = all("[data-key]").find(({ dataset }) => dataset["key"]?.split(" ").includes(key));
    pressed?.focus();
    pressed?.click();
    return pressed !== undefined;
  }
  return true;
}

const all = (selector: string): readonly HTMLElement[] => [
  ...document.querySelectorAll<HTMLElement>(selector),
];
