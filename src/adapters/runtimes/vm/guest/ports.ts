/**
 * The numbers of a Linux guest's virtio serial ports, from 1 to 30. Guests outlive agents, so the numbers
 * must not change between releases.
 */

/** The guest learns about ports in order, so all others exist once `control` does. */
export const ports = { stdin: 26, stdout: 27, stderr: 28, code: 29, control: 30 } as const;

/** The ports of one exec or copy session. Each is a socket on the host. */
export interface Slot {
  readonly stdout: number;
  readonly stderr: number;
  readonly stdin?: number;
  /** The guest's device for `stdin`, if that port is a terminal. */
  readonly terminal?: string;
}

/** The slots without input come first. They keep probes working while users hold all the others. */
export const slots: readonly Slot[] = [
  ...[1, 3].map((port) => ({ stdout: port, stderr: port + 1 })),
  ...[5, 8, 11, 14].map((port) => ({ stdout: port, stderr: port + 1, stdin: port + 2 })),
  ...[17, 20, 23].map((port, index) => ({
    stdout: port,
    stderr: port + 1,
    stdin: port + 2,
    terminal: `/dev/hvc${index}`,
  })),
];

/** The guest's device for `ports.stdin`, if the program has a terminal. */
export const programTerminal = "/dev/hvc3";

/** Returns the shell word for a port's device in the guest. */
export function portDevice(port: number): string {
  return `\${ports}${port}`;
}

/** Returns the name of a port's character device in QEMU, and of its socket. */
export function portName(port: number): string {
  return `port${port}`;
}
