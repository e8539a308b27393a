//! The Python clients in `e2e/clients`, for this machine and as an image for pods.
//!
//! There is no registry with a Python image, so the image contains this machine's own interpreter:
//! its standard library, the shared libraries that it loads, kazoo, and the scripts. Each file has
//! the same path as here.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::program::{Program, find};
use zke_kit::python::Python;

use crate::image::{Image, shared_libraries};

/// The name of the image in the local cluster.
pub const IMAGE: &str = "zkensemble.dev/clients:1";

/// The folder with the scripts in the image.
pub const SCRIPTS: &str = "/opt/clients";

/// The path of Python in the image. It does not depend on where the interpreter is installed.
pub const PYTHON: &str = "/usr/local/bin/zke-python";

const SITE: &str = "/opt/site";

/// Parts of the standard library that no client needs. They are half of its size.
const LEFT_OUT: [&str; 11] = [
    "__pycache__",
    "test",
    "tests",
    "idlelib",
    "tkinter",
    "turtledemo",
    "ensurepip",
    "lib2to3",
    "pydoc_data",
    "site-packages",
    "dist-packages",
];

const DESCRIBE: &str = "
import json, os, sys, sysconfig, kazoo
print(json.dumps({
    'interpreter': os.path.realpath(sys.executable),
    'library': os.path.realpath(sysconfig.get_path('stdlib')),
    'kazoo': os.path.dirname(kazoo.__file__),
}))";

#[derive(Deserialize)]
struct Description {
    interpreter: PathBuf,
    library: PathBuf,
    kazoo: PathBuf,
}

/// A script of `e2e/clients`, for running on this machine.
pub fn script(checkout: &Checkout, python: &Python, name: &str) -> Program {
    python.script(&checkout.path("e2e/clients").join(name)).env("PYTHONDONTWRITEBYTECODE", "1")
}

/// The image for pods. It starts the interpreter in the folder with the scripts.
pub fn image(checkout: &Checkout, python: &Python) -> Result<Image> {
    let text = Program::new(python.program()).args(["-c", DESCRIBE]).output()?;
    let description: Description =
        serde_json::from_str(&text).context("parse Python's output about its paths")?;
    let mut files = BTreeMap::new();
    collect(&description.library, &description.library, &mut files)?;
    collect(&description.kazoo, &Path::new(SITE).join("kazoo"), &mut files)?;
    collect(&checkout.path("e2e/clients"), Path::new(SCRIPTS), &mut files)?;
    files.insert(description.interpreter.clone(), description.interpreter.clone());
    let binaries = files.values().filter(|file| is_binary(file, &description.interpreter));
    for library in shared_libraries(binaries)? {
        // glibc loads this library only when a thread outlives the interpreter, and aborts if it is missing.
        let unwinder = library.with_file_name("libgcc_s.so.1");
        files.extend(unwinder.is_file().then(|| (unwinder.clone(), unwinder)));
        files.insert(library.clone(), library);
    }
    let interpreter = description.interpreter.to_str().context("a path that is not UTF-8")?;
    let image = Image::new(IMAGE, interpreter)
        .env(&format!("PYTHONPATH={SITE}:{SCRIPTS}"))
        .env("PYTHONDONTWRITEBYTECODE=1")
        .env("PYTHONUNBUFFERED=1")
        .link(PYTHON, &description.interpreter);
    Ok(files.iter().fold(image, |image, (inside, source)| image.file(&inside.to_string_lossy(), source)))
}

/// An image that starts this machine's `java`, and has the class path of a project.
pub fn java_image(name: &str, project: &Java) -> Result<Image> {
    let java = find("java").context("find java")?.canonicalize()?;
    let home = java.ancestors().nth(2).context("find Java's home")?;
    let mut files = BTreeMap::from([(java.clone(), java.clone())]);
    for folder in [home.join("lib"), home.join("conf"), project.folder().to_owned()] {
        collect(&folder, &folder, &mut files)?;
    }
    for library in shared_libraries(files.values().filter(|file| is_binary(file, &java)))? {
        if !library.starts_with(home) {
            files.insert(library.clone(), library);
        }
    }
    Ok(files.keys().fold(Image::new(name, &java.to_string_lossy()), |image, file| {
        image.file(&file.to_string_lossy(), file)
    }))
}

/// Adds every file below `folder`, with its path in the image and on this machine.
fn collect(folder: &Path, inside: &Path, files: &mut BTreeMap<PathBuf, PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry.with_context(|| format!("list {}", folder.display()))?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
        if LEFT_OUT.contains(&name) || name.starts_with("config-") {
            continue;
        }
        let target = inside.join(name);
        if path.is_dir() {
            collect(&path, &target, files)?;
        } else if path.is_file() {
            files.insert(target, path);
        }
    }
    Ok(())
}

fn is_binary(file: &Path, interpreter: &Path) -> bool {
    file == interpreter || file.extension().is_some_and(|extension| extension == "so")
}
