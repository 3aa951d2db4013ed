/** A native modal dialog, which traps the focus, closes on Esc, and restores the focus afterwards. */
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { Name } from "./widgets.tsx";

interface Props {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

export function Dialog({ title, onClose, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    element?.querySelector("input")?.select();
    // Listen for `cancel` too, which fires immediately on Esc. `close` fires a frame later, when the next
    // dialog may already be open.
    const gone = new AbortController();
    for (const kind of ["cancel", "close"]) element?.addEventListener(kind, onClose, { signal: gone.signal });
    return () => {
      gone.abort();
      element?.close();
    };
  }, []);
  return (
    <dialog ref={dialog} aria-labelledby={id}>
      <h2 id={id}>
        <Name text={title} />
      </h2>
      {children}
    </dialog>
  );
}
