/**
 * Control of the terminal while the dashboard runs: terminal modes, key input, and frame output with flow
 * control.
 *
 * For flow control, each frame ends with a device status request. The terminal's response, called a receipt
 * here, confirms that the frame has been displayed.
 */
import { KeyReader, receiptRequest, type Input } from "./keys.ts";
import { Screen, type Frame, type Size } from "./screen.ts";

/** The terminal device, provided by the CLI command. */
export interface Device {
  size(): Size;
  /** Enables raw mode. Returns a function that restores the previous mode. */
  raw(): () => void;
  onResize(listener: () => void): () => void;
  input(): AsyncIterable<Uint8Array>;
  /** Resolves when the operating system has accepted the data. */
  write(data: string | Uint8Array): Promise<void>;
}

export interface TtyClient {
  /**
   * Renders a frame. Called only when the terminal is ready for another frame, so a slow connection skips
   * intermediate states.
   */
  frame(size: Size): Frame;
  onInput(input: Exclude<Input, { kind: "receipt" }>): void;
  /** Called when the terminal is gone or drawing has thrown. */
  end(error?: unknown): void;
}

/** Another program that temporarily uses the terminal, such as a shell. */
export interface Guest {
  type(bytes: Uint8Array): void;
  resize(size: Size): void;
}

const csi = "\u001b[";
/**
 * Switches to the alternate screen, disables line wrapping and enables bracketed paste. Also resets mouse
 * reporting, styles and the character set, which a shell in a replica may have changed.
 */
const enterSequence = `${csi}?1049h${csi}?7l${csi}?2004h${csi}?1000;1002;1003l${csi}r${csi}m\u001b(B`;
const leaveSequence = `${csi}?2026l${csi}m${csi}?2004l${csi}?7h${csi}?25h${csi}?1049l`;

const escapeMs = 50;
/**
 * Maximum number of frames that the terminal has not confirmed yet. A completed write does not mean that a
 * frame was displayed, because ssh buffers megabytes.
 */
const unconfirmedMax = 2;
/** Time after which the dashboard stops waiting for the terminal to confirm a frame, and resumes drawing. */
const receiptMs = 10_000;
/**
 * Timeout for each of two waits on exit. The first wait is for the terminal's outstanding receipts, which the
 * next program would otherwise read as keys. The second is for the last write.
 */
const exitTimeoutMs = 1_000;

export class Tty {
  readonly #device: Device;
  readonly #client: TtyClient;
  readonly #screen: Screen;
  readonly #keys = new KeyReader();
  /** Leaves raw mode. Undefined while the terminal is in its original mode. */
  #leaveRawMode: (() => void) | undefined;
  #isShown = false;
  #guest: Guest | undefined;
  #isStale = false;
  #writing: Promise<void> | undefined;
  #unconfirmed = 0;
  #confirms = false;
  #sentMs = 0;
  #confirmed: (() => void) | undefined;

  constructor(device: Device, client: TtyClient, { hasColour }: { readonly hasColour: boolean }) {
    this.#device = device;
    this.#client = client;
    this.#screen = new Screen(hasColour);
  }

  /** Takes over the terminal. Returns a function that restores the terminal. */
  open(): () => Promise<void> {
    const unlisten = this.#device.onResize(() => {
      this.#guest?.resize(this.#device.size());
      this.redraw();
    });
    this.#show();
    this.#read().then(
      () => this.#client.end(),
      // Reads fail after the terminal hangs up.
      () => this.#client.end(),
    );
    return async () => {
      unlisten();
      await this.#release();
    };
  }

  draw(): void {
    this.#isStale = true;
    const isBehind =
      this.#confirms && this.#unconfirmed >= unconfirmedMax && performance.now() - this.#sentMs < receiptMs;
    if (!this.#isShown || this.#writing !== undefined || isBehind) return;
    this.#isStale = false;
    const size = this.#device.size();
    let bytes: string;
    try {
      bytes = this.#screen.paint(this.#client.frame(size), size);
    } catch (error) {
      return this.#client.end(error);
    }
    if (bytes === "") return;
    this.#unconfirmed = this.#confirms
      ? Math.min(this.#unconfirmed + 1, unconfirmedMax)
      : this.#unconfirmed + 1;
    this.#sentMs = performance.now();
    this.#write(`${bytes}${receiptRequest}`);
  }

  redraw(): void {
    this.#screen.forget();
    this.draw();
  }

  /**
   * Returns the terminal to its original mode and screen, calls `stop`, and then shows the dashboard again.
   */
  async suspend(stop: () => void): Promise<void> {
    if (!this.#isShown) return;
    await this.#release();
    stop();
    this.#show();
  }

  /** Gives the main screen and all key input to another program, such as a shell, until `run` finishes. */
  async lend<T>(guest: Guest, run: () => Promise<T>): Promise<T> {
    this.#guest = guest;
    try {
      await this.#hide();
      return await run();
    } finally {
      this.#guest = undefined;
      if (this.#leaveRawMode !== undefined) this.#show();
    }
  }

  #show(): void {
    this.#leaveRawMode ??= this.#device.raw();
    this.#isShown = true;
    this.#write(enterSequence);
    this.redraw();
  }

  async #hide(): Promise<void> {
    if (!this.#isShown) return;
    this.#isShown = false;
    // Wait for the terminal to confirm the last frames. Skip the wait if more than `unconfirmedMax` frames
    // are unconfirmed, which means that this terminal never sends receipts.
    if (this.#unconfirmed > 0 && this.#unconfirmed <= unconfirmedMax)
      await withTimeout(new Promise((resolve) => (this.#confirmed = resolve)));
    this.#confirmed = undefined;
    this.#write(leaveSequence);
    await withTimeout(this.#writing);
  }

  async #release(): Promise<void> {
    await this.#hide();
    const leaveRawMode = this.#leaveRawMode;
    this.#leaveRawMode = undefined;
    try {
      leaveRawMode?.();
    } catch {
      // Setting the mode fails after the terminal hangs up.
    }
  }

  #write(bytes: string): void {
    const before = this.#writing;
    const write = () => this.#device.write(bytes);
    const writing = (before === undefined ? write() : before.then(write)).then(
      () => {
        if (this.#writing !== writing) return;
        this.#writing = undefined;
        if (this.#isStale) this.draw();
      },
      () => this.#client.end(),
    );
    this.#writing = writing;
  }

  async #read(): Promise<void> {
    let pause: Timer | undefined;
    for await (const bytes of this.#device.input()) {
      clearTimeout(pause);
      if (this.#guest !== undefined && this.#confirmed === undefined) {
        this.#guest.type(bytes);
        continue;
      }
      this.#onInput(this.#keys.read(bytes));
      if (this.#keys.isUndecided) pause = setTimeout(() => this.#onInput(this.#keys.pause()), escapeMs);
    }
  }

  #onInput(inputs: readonly Input[]): void {
    for (const input of inputs) {
      if (input.kind === "receipt") this.#confirm();
      else if (this.#guest !== undefined) this.#guest.type(Buffer.from(typedAhead(input)));
      else if (this.#isShown) this.#dispatch(input);
    }
    if (this.#isStale) this.draw();
  }

  #confirm(): void {
    this.#confirms = true;
    this.#unconfirmed = Math.max(0, this.#unconfirmed - 1);
    if (this.#unconfirmed === 0) this.#confirmed?.();
  }

  #dispatch(input: Exclude<Input, { kind: "receipt" }>): void {
    this.#isStale = true;
    try {
      this.#client.onInput(input);
    } catch (error) {
      this.#client.end(error);
    }
  }
}

/** Converts a parsed key back to text. Used for keys that the user types ahead while a shell is starting. */
function typedAhead(input: Exclude<Input, { kind: "receipt" }>): string {
  if (input.kind === "paste") return input.text;
  if (input.key === "enter") return "\r";
  return [...input.key].length === 1 ? input.key : "";
}

async function withTimeout(waiting: Promise<void> | undefined): Promise<void> {
  let timer: Timer | undefined;
  await Promise.race([waiting, new Promise((resolve) => (timer = setTimeout(resolve, exitTimeoutMs)))]);
  clearTimeout(timer);
}
