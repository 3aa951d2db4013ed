/** One line of a container's output. */

export interface LogLine {
  readonly stream: "stdout" | "stderr";
  /** Wall clock, milliseconds since 1970. */
  readonly atMs: number;
  /** One line without its newline; a line over 256 KiB comes in parts. Bytes that are no UTF-8 are U+FFFD. */
  readonly text: string;
}
