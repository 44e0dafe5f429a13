"""Names of earlier releases, which programs and pickled tasks still use. A row in a table keeps one working.

`modules.json` maps the old name of a module to its new one. `attributes.json` has for each module:

    "old": "new"                   renamed within the module
    "old": "ogive.other:new"       moved; with nothing after the colon, the module itself
    "Class.old": "new"             a method or property, listed under the module that defines the class

An old name can be read, but not replaced: ogive calls the new one, also if a subclass overrides the old one.
"""
