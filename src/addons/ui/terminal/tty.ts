/** The terminal while the view has it: its modes, its keys, and frames at the pace of the line. */
import { KeyReader, receiptRequest, type Input } from "./keys.ts";
import { Screen, type Frame, type Size } from "./screen.ts";

/** What the command hands over. */
export interface Device {
  size(): Size;
  /** Keys go through as they are typed. The returned function undoes it. */
  raw(): () => void;
  onResize(listener: () => void): () => void;
  input(): AsyncIterable<Uint8Array>;
  /** Resolves when the system has taken the data. */
  write(data: string | Uint8Array): Promise<void>;
}

export interface Tenant {
  /** Asked only when the line has room, so the newest state is drawn and none in between. */
  frame(size: Size): Frame;
  take(input: Exclude<Input, { kind: "receipt" }>): void;
  /** The terminal is gone, or drawing has thrown. */
  end(error?: unknown): void;
}

/** Another program that has the terminal for a while. */
export interface Guest {
  type(bytes: Uint8Array): void;
  resize(size: Size): void;
}

const csi = "\u001b[";
/** The second screen, no wrapping, pasted text in brackets. A guest may have left the mouse on, a style, or other letters. */
const entering = `${csi}?1049h${csi}?7l${csi}?2004h${csi}?1000;1002;1003l${csi}r${csi}m\u001b(B`;
const leaving = `${csi}?2026l${csi}m${csi}?2004l${csi}?7h${csi}?25h${csi}?1049l`;

const escapeMs = 50;
/** ssh buffers megabytes, so a write that is taken says little: the terminal itself has to confirm frames. */
const unconfirmedMax = 2;
/** After so long a receipt counts as lost. */
const receiptMs = 10_000;
/** For the last receipts, which the next program would read as keys; and again for the last write. */
const leavingMs = 1_000;

export class Tty {
  readonly #device: Device;
  readonly #tenant: Tenant;
  readonly #screen: Screen;
  readonly #keys = new KeyReader();
  /** Undefined while the terminal is as it was found. */
  #cook: (() => void) | undefined;
  #isShown = false;
  #guest: Guest | undefined;
  #isStale = false;
  #writing: Promise<void> | undefined;
  #unconfirmed = 0;
  #confirms = false;
  #sentMs = 0;
  #confirmed: (() => void) | undefined;

  constructor(device: Device, tenant: Tenant, { hasColour }: { readonly hasColour: boolean }) {
    this.#device = device;
    this.#tenant = tenant;
    this.#screen = new Screen(hasColour);
  }

  /** Takes the terminal. The returned function gives it back. */
  open(): () => Promise<void> {
    const unlisten = this.#device.onResize(() => {
      this.#guest?.resize(this.#device.size());
      this.redraw();
    });
    this.#show();
    this.#read().then(
      () => this.#tenant.end(),
      // A terminal that is hung up fails reads.
      () => this.#tenant.end(),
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
      bytes = this.#screen.paint(this.#tenant.frame(size), size);
    } catch (error) {
      return this.#tenant.end(error);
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

  /** The terminal is as it was found while `stop` runs. */
  async suspend(stop: () => void): Promise<void> {
    if (!this.#isShown) return;
    await this.#release();
    stop();
    this.#show();
  }

  /** The guest gets the first screen and all keys, until `visit` ends. */
  async lend<T>(guest: Guest, visit: () => Promise<T>): Promise<T> {
    this.#guest = guest;
    try {
      await this.#hide();
      return await visit();
    } finally {
      this.#guest = undefined;
      if (this.#cook !== undefined) this.#show();
    }
  }

  #show(): void {
    this.#cook ??= this.#device.raw();
    this.#isShown = true;
    this.#write(entering);
    this.redraw();
  }

  async #hide(): Promise<void> {
    if (!this.#isShown) return;
    this.#isShown = false;
    // A terminal that has let several frames pass unconfirmed never confirms.
    if (this.#unconfirmed > 0 && this.#unconfirmed <= unconfirmedMax)
      await bounded(new Promise((resolve) => (this.#confirmed = resolve)));
    this.#confirmed = undefined;
    this.#write(leaving);
    await bounded(this.#writing);
  }

  async #release(): Promise<void> {
    await this.#hide();
    const cook = this.#cook;
    this.#cook = undefined;
    try {
      cook?.();
    } catch {
      // A terminal that is hung up has no modes.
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
      () => this.#tenant.end(),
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
      this.#take(this.#keys.read(bytes));
      if (this.#keys.isUndecided) pause = setTimeout(() => this.#take(this.#keys.pause()), escapeMs);
    }
  }

  #take(inputs: readonly Input[]): void {
    for (const input of inputs) {
      if (input.kind === "receipt") this.#confirm();
      else if (this.#guest !== undefined) this.#guest.type(Buffer.from(typedAhead(input)));
      else if (this.#isShown) this.#tell(input);
    }
    if (this.#isStale) this.draw();
  }

  #confirm(): void {
    this.#confirms = true;
    this.#unconfirmed = Math.max(0, this.#unconfirmed - 1);
    if (this.#unconfirmed === 0) this.#confirmed?.();
  }

  #tell(input: Exclude<Input, { kind: "receipt" }>): void {
    this.#isStale = true;
    try {
      this.#tenant.take(input);
    } catch (error) {
      this.#tenant.end(error);
    }
  }
}

/** What was typed between the key that calls a guest and the guest's arrival. */
function typedAhead(input: Exclude<Input, { kind: "receipt" }>): string {
  if (input.kind === "paste") return input.text;
  if (input.key === "enter") return "\r";
  return [...input.key].length === 1 ? input.key : "";
}

async function bounded(waiting: Promise<void> | undefined): Promise<void> {
  let timer: Timer | undefined;
  await Promise.race([waiting, new Promise((resolve) => (timer = setTimeout(resolve, leavingMs)))]);
  clearTimeout(timer);
}
