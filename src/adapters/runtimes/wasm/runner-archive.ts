/** The path of the compressed runner inside the compiled executable. The build replaces this file. */
// oxlint-disable-next-line import/no-default-export -- An embedded file is imported as a default export.
export default "";
