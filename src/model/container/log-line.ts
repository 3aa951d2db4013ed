/** One line of a container's output. */

export interface LogLine {
  readonly stream: "stdout" | "stderr";
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** One line without its newline. A line over 256 KiB is split. Invalid UTF-8 is replaced with U+FFFD. */
  readonly text: string;
}
