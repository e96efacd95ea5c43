// The compiler takes the name of the imported module from the name of this file.

export declare function log(level: i32, text: usize, length: i32): void;
