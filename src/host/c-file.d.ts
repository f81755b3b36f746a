// Declares the type of a .c file imported as text.

declare module "*.c" {
  const source: string;
  export default source;
}
