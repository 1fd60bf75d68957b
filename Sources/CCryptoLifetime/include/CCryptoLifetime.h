// Nothing is called here: a module that uses libcrypto depends on this one, which acts when the program is loaded.
