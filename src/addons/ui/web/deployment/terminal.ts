/**
 * The xterm.js terminal. The library is larger than the rest of the page's code, so this file is loaded only
 * when a shell opens.
 */
import { FitAddon } from "@xterm/addon-fit";
import { Terminal, type ITheme } from "@xterm/xterm";
import type { StreamEnd, ShellSize, ShellRequest } from "../../page-messages.ts";
import { openShell } from "../connection.ts";

export interface ShellPlace {
  readonly element: HTMLElement;
  readonly onEnd: (ending: StreamEnd) => void;
}

/** Runs a shell in the element. Returns a function that kills the shell. */
export function runShell(
  wanted: Omit<ShellRequest, keyof ShellSize>,
  { element, onEnd }: ShellPlace,
): () => void {
  const terminal = new Terminal({
    fontFamily: styled("--mono"),
    fontSize: 13,
    lineHeight: 1.25,
    screenReaderMode: true,
    // Terminal applications assume a dark background when they choose colours, so enforce a minimum contrast.
    minimumContrastRatio: 4.5,
    theme: theme(),
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  fit.fit();
  terminal.focus();

  let isOver = false;
  const shell = openShell(
    { ...wanted, columns: terminal.cols, rows: terminal.rows },
    {
      onOutput: (bytes) => terminal.write(bytes),
      onEnd(ending) {
        isOver = true;
        onEnd(ending);
      },
    },
  );
  // Terminal applications need Tab and Esc, so Shift+Tab is the key that moves the focus out of the terminal.
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !isOver && !(key === "Tab" && shiftKey));
  terminal.onData((typed) => shell.write(typed));
  terminal.onBinary((bytes) => shell.write(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0))));
  terminal.onResize(({ cols, rows }) => shell.resize({ columns: cols, rows }));

  const sizes = new ResizeObserver(() => fit.fit());
  sizes.observe(element);
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  const recolour = (): void => void (terminal.options.theme = theme());
  scheme.addEventListener("change", recolour);
  return () => {
    scheme.removeEventListener("change", recolour);
    sizes.disconnect();
    shell.close();
    terminal.dispose();
  };
}

const styled = (name: string): string => getComputedStyle(document.documentElement).getPropertyValue(name);

function theme(): ITheme {
  return {
    background: styled("--sunk"),
    foreground: styled("--ink"),
    cursor: styled("--ink"),
    cursorAccent: styled("--sunk"),
    selectionBackground: styled("--faint"),
  };
}
